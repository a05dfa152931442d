package main

import (
	"net"
	"syscall"
	"testing"
	"testing/synctest"
)

// failingListener returns its errors from Accept, one at a time.
type failingListener struct {
	net.Listener
	errs []error
}

func (l *failingListener) Accept() (net.Conn, error) {
	err := l.errs[0]
	l.errs = l.errs[1:]
	return nil, &net.OpError{Op: "accept", Err: err}
}

func TestRelayAcceptsUntilItsListenerIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &failingListener{errs: []error{syscall.EMFILE, syscall.ENOBUFS, net.ErrClosed}}
		forwardToHarness(l, "4222", nil)
		if len(l.errs) > 0 {
			t.Errorf("the relay stopped accepting before the errors %v", l.errs)
		}
	})
}
