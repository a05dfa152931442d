package users

import (
	"sync"

	"github.com/unibus/unibus/sut/membershipd/access"
)

// session is a user's open connection.
type session struct {
	rights
	client client
}

// rights are equal for connections that may do the same.
type rights struct {
	key, name, role, fingerprint string
	limits                       access.Limits
	site                         bool
}

// sessions holds the users' connections to this node. A connection that the client closed stays
// until the next sweep. That does no harm, because the embedded server never reuses an id.
type sessions struct {
	mu     sync.Mutex
	all    map[uint64]session
	byName map[string]map[uint64]struct{}
}

func newSessions() *sessions {
	return &sessions{all: map[uint64]session{}, byName: map[string]map[uint64]struct{}{}}
}

func (s *sessions) put(cid uint64, c session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all[cid] = c
	if s.byName[c.name] == nil {
		s.byName[c.name] = map[uint64]struct{}{}
	}
	s.byName[c.name][cid] = struct{}{}
}

func (s *sessions) remove(cid uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c, ok := s.all[cid]
	if !ok {
		return
	}
	delete(s.all, cid)
	delete(s.byName[c.name], cid)
	if len(s.byName[c.name]) == 0 {
		delete(s.byName, c.name)
	}
}

// concerned returns the connections that the effects may concern.
func (s *sessions) concerned(effects []access.Effect, isMember func(room, user string) bool) map[uint64]session {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := map[uint64]session{}
	for _, e := range effects {
		if e.User != "" {
			for cid := range s.byName[e.User] {
				out[cid] = s.all[cid]
			}
			continue
		}
		for cid, c := range s.all {
			if e.Role != "" && c.role == e.Role || e.Room != "" && isMember(e.Room, c.name) {
				out[cid] = c
			}
		}
	}
	return out
}

// of returns the connections of one user.
func (s *sessions) of(name string) map[uint64]session {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := map[uint64]session{}
	for cid := range s.byName[name] {
		out[cid] = s.all[cid]
	}
	return out
}

// list returns all connections.
func (s *sessions) list() map[uint64]session {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := make(map[uint64]session, len(s.all))
	for cid, c := range s.all {
		out[cid] = c
	}
	return out
}

func (s *sessions) countOf(name string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.byName[name])
}

func (s *sessions) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.all)
}
