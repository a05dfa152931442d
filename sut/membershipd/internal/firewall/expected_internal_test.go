package firewall

import (
	"testing"
	"testing/synctest"
	"time"
)

// slowStream stores the message "a" at a time.
type slowStream struct{ stored time.Time }

func (slowStream) Storing(string) (string, error) { return "S", nil }

func (s slowStream) Last(string) (id string, seq uint64, err error) {
	if time.Now().Before(s.stored) {
		return "earlier", 6, nil
	}
	return "a", 7, nil
}

func TestAnExpectedMessageOfTheClientHasOneSecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c Conn
		c.rememberID([]byte(msgIDHeader + ": a\r\n"))
		for takes, want := range map[time.Duration]string{0: "7", time.Second: "7", 2 * time.Second: impossibleSequence} {
			if got, err := c.sequenceOf(slowStream{time.Now().Add(takes)}, "s", []byte("a")); got != want || err != nil {
				t.Errorf("stored after %v: the sequence is %s, want %s (%v)", takes, got, want, err)
			}
		}
	})
}
