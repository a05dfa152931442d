package api

import (
	"sync"

	"github.com/unibus/unibus/sut/membershipd/control"
)

// Requests that a node works on at once. It refuses more. Administrators have slots of their own,
// so a flood from others does not lock them out.
const (
	writerSlots = 128
	otherSlots  = 64 // for all others together
	slotsPerKey = 8  // for each of them
)

// requestSlots limits concurrent requests. Unknown callers never get a slot.
type requestSlots struct {
	node            string
	writers, others chan struct{}

	mu   sync.Mutex
	keys map[string]int // requests in progress by caller, without administrators
}

func newRequestSlots(node string) *requestSlots {
	return &requestSlots{node: node, writers: make(chan struct{}, writerSlots), others: make(chan struct{}, otherSlots),
		keys: map[string]int{}}
}

// take returns at once. leave frees the slot.
func (s *requestSlots) take(who caller) (leave func(), err error) {
	if who.may(needWrite) {
		if !enter(s.writers) {
			return nil, control.Errorf(control.Unavailable, "node %s is busy with %d other requests of administrators",
				s.node, writerSlots)
		}
		return func() { <-s.writers }, nil
	}
	if !s.enterKey(who.key) {
		return nil, control.Errorf(control.Unavailable, "node %s is busy with %d other requests of this key, the limit",
			s.node, slotsPerKey)
	}
	if !enter(s.others) {
		s.leaveKey(who.key)
		return nil, control.Errorf(control.Unavailable, "node %s is busy with %d requests of others, and keeps the "+
			"rest for administrators", s.node, otherSlots)
	}
	return func() {
		<-s.others
		s.leaveKey(who.key)
	}, nil
}

func enter(pool chan struct{}) bool {
	select {
	case pool <- struct{}{}:
		return true
	default:
		return false
	}
}

func (s *requestSlots) enterKey(key string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.keys[key] >= slotsPerKey {
		return false
	}
	s.keys[key]++
	return true
}

func (s *requestSlots) leaveKey(key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.keys[key]--; s.keys[key] == 0 {
		delete(s.keys, key)
	}
}

// fill takes all slots as they become free, and keeps them. It returns false if done closes first.
func (s *requestSlots) fill(done <-chan struct{}) bool {
	for _, pool := range []chan struct{}{s.writers, s.others} {
		for range cap(pool) {
			select {
			case pool <- struct{}{}:
			case <-done:
				return false
			}
		}
	}
	return true
}
