package groupcommit

import "github.com/unibus/unibus/sut/membershipd/internal/seam"

// Paused reports whether the stream syncs each write, for [Manager.Pause] or a call of the API.
func (s *Manager) Paused(m seam.Machine) bool {
	c := s.find(m)
	return c != nil && c.pauses.Load() > 0
}
