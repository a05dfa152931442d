package api

import (
	"context"
	"fmt"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
)

// held returns how many slots are taken, and by how many callers without write access.
func (s *requestSlots) held() (writers, others, keys int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.writers), len(s.others), len(s.keys)
}

func wantHeld(t *testing.T, s *requestSlots, writers, others, keys int) {
	t.Helper()
	if w, o, k := s.held(); w != writers || o != others || k != keys {
		t.Errorf("%d slots of writers and %d of %d others are taken, want %d, %d and %d", w, o, k, writers, others,
			keys)
	}
}

func TestRequestSlots(t *testing.T) {
	s := newRequestSlots("n1")
	var leave []func()
	take := func(key, level string, n int) {
		t.Helper()
		for i := range n {
			l, err := s.take(caller{key: key, control: level})
			if err != nil {
				t.Fatalf("%s, number %d: %v", key, i+1, err)
			}
			leave = append(leave, l)
		}
	}
	full := func(key, level string) {
		t.Helper()
		_, err := s.take(caller{key: key, control: level})
		wantControl(t, err, control.Unavailable)
	}
	take("M0", access.ControlNone, slotsPerKey)
	full("M0", access.ControlNone) // the caller's own slots are taken
	take("R0", access.ControlRead, slotsPerKey)
	full("R0", access.ControlRead)
	for i := 2; i*slotsPerKey < otherSlots; i++ {
		take(fmt.Sprint("M", i), access.ControlNone, slotsPerKey)
	}
	full("M99", access.ControlNone) // all shared slots are taken
	wantHeld(t, s, 0, otherSlots, otherSlots/slotsPerKey)
	take("A", access.ControlWrite, writerSlots)
	full("B", access.ControlWrite)
	wantHeld(t, s, writerSlots, otherSlots, otherSlots/slotsPerKey)
	leave[0]()
	full("M99", access.ControlWrite) // administrators and others do not use each other's slots
	take("M99", access.ControlNone, 1)
	for _, l := range leave[1:] {
		l()
	}
	wantHeld(t, s, 0, 0, 0)
	leave = nil
	take("M0", access.ControlNone, 1)
	ctx, cancel := context.WithTimeout(t.Context(), quiet)
	defer cancel()
	if s.fill(ctx.Done()) {
		t.Error("there was a request under way")
	}
	full("A", access.ControlWrite)
	leave[0]()
}
