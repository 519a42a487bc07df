package syncer

import (
	"maps"
	"slices"
	"sync"

	"k8s.io/apimachinery/pkg/api/meta"
)

// store has the controllers. A reflector updates it with EtcdMembers.
type store struct {
	changed func()

	mu      sync.Mutex
	members map[string]Controller // by name
	synced  bool
}

func newStore(changed func()) *store {
	return &store{changed: changed, members: map[string]Controller{}}
}

// Add, Update, Delete, Replace and Resync implement cache.ReflectorStore.
func (s *store) Add(object any) error { return s.Update(object) }

// Update adds or updates an object.
func (s *store) Update(object any) error {
	c, err := readEtcdMember(object)
	if err != nil {
		return err
	}
	s.change(func(members map[string]Controller) { members[c.Name] = c })
	return nil
}

// Delete removes an object.
func (s *store) Delete(object any) error {
	accessor, err := meta.Accessor(object)
	if err != nil {
		return err
	}
	s.change(func(members map[string]Controller) { delete(members, accessor.GetName()) })
	return nil
}

// Replace replaces all objects.
func (s *store) Replace(objects []any, _ string) error {
	fresh := map[string]Controller{}
	for _, object := range objects {
		c, err := readEtcdMember(object)
		if err != nil {
			return err
		}
		fresh[c.Name] = c
	}
	s.change(func(members map[string]Controller) {
		clear(members)
		maps.Copy(members, fresh)
		s.synced = true
	})
	return nil
}

// Resync does nothing.
func (s *store) Resync() error { return nil }

// change makes a change. If the controllers differ afterwards, or the list is complete for the first time, it calls
// changed.
func (s *store) change(change func(map[string]Controller)) {
	s.mu.Lock()
	before, was := maps.Clone(s.members), s.synced
	change(s.members)
	differs := s.synced != was || !maps.Equal(before, s.members)
	s.mu.Unlock()
	if differs {
		s.changed()
	}
}

// list returns the controllers, and whether the list is complete.
func (s *store) list() ([]Controller, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.members)), s.synced
}
