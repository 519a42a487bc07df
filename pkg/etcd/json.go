package etcd

import (
	"encoding/json"
	"errors"
)

// JSON only keeps the texts of errors. These types have the same fields as View and State, but no methods.
type (
	viewFields  View
	stateFields State
)

type savedView struct {
	*viewFields
	ReadErr string `json:",omitempty"`
}

type savedState struct {
	*stateFields
	Unreachable map[uint64]string `json:",omitempty"`
}

// MarshalJSON only keeps the text of ReadErr.
func (v View) MarshalJSON() ([]byte, error) {
	saved := savedView{viewFields: (*viewFields)(&v)}
	if v.ReadErr != nil {
		saved.ReadErr = v.ReadErr.Error()
	}
	return json.Marshal(saved)
}

// UnmarshalJSON reads the output of MarshalJSON.
func (v *View) UnmarshalJSON(text []byte) error {
	saved := savedView{viewFields: (*viewFields)(v)}
	err := json.Unmarshal(text, &saved)
	if saved.ReadErr != "" {
		v.ReadErr = errors.New(saved.ReadErr)
	}
	return err
}

// MarshalJSON only keeps the texts of errors.
func (s State) MarshalJSON() ([]byte, error) {
	saved := savedState{(*stateFields)(&s), map[uint64]string{}}
	for id, err := range s.Unreachable {
		if err != nil {
			saved.Unreachable[id] = err.Error()
		}
	}
	return json.Marshal(saved)
}

// UnmarshalJSON reads the output of MarshalJSON.
func (s *State) UnmarshalJSON(text []byte) error {
	*s = NewState(nil)
	saved := savedState{stateFields: (*stateFields)(s)}
	err := json.Unmarshal(text, &saved)
	for id, cause := range saved.Unreachable {
		s.Unreachable[id] = errors.New(cause)
	}
	return err
}
