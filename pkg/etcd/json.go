package etcd

import (
	"encoding/json"
	"errors"
	"time"
)

// savedState is a State with texts instead of errors.
type savedState struct {
	Members []Member
	Views   map[uint64]savedView
	Silent  map[uint64]string `json:",omitempty"`
}

type savedView struct {
	Status  Status
	Members []Member
	Latency time.Duration
	ReadErr string `json:",omitempty"`
}

// MarshalJSON only keeps the texts of errors.
func (s State) MarshalJSON() ([]byte, error) {
	saved := savedState{Members: s.Members, Views: map[uint64]savedView{}, Silent: map[uint64]string{}}
	for id, v := range s.Views {
		view := savedView{Status: v.Status, Members: v.Members, Latency: v.Latency}
		if v.ReadErr != nil {
			view.ReadErr = v.ReadErr.Error()
		}
		saved.Views[id] = view
	}
	for id, err := range s.Silent {
		if err != nil {
			saved.Silent[id] = err.Error()
		}
	}
	return json.Marshal(saved)
}

// UnmarshalJSON reads the output of MarshalJSON.
func (s *State) UnmarshalJSON(text []byte) error {
	var saved savedState
	if err := json.Unmarshal(text, &saved); err != nil {
		return err
	}
	*s = State{Members: saved.Members, Views: map[uint64]View{}, Silent: map[uint64]error{}}
	for id, v := range saved.Views {
		view := View{Status: v.Status, Members: v.Members, Latency: v.Latency}
		if v.ReadErr != "" {
			view.ReadErr = errors.New(v.ReadErr)
		}
		s.Views[id] = view
	}
	for id, cause := range saved.Silent {
		s.Silent[id] = errors.New(cause)
	}
	return nil
}
