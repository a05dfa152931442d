package crowd

import (
	"fmt"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
)

func TestLedgerExcusesOnlyWhatTheSettingsRemove(t *testing.T) {
	t.Parallel()
	type config = jetstream.StreamConfig
	subjects := map[rune]string{'a': "x", 'b': "y", 'c': "x", 'd': "y"}
	for _, c := range []struct {
		config config
		has    string // a letter for each sequence
		want   string // lost, returned and undelivered
	}{
		{config{}, "abcd", "[] [] [3 4]"},
		{config{}, "a-c", "[2] [] [3]"},
		{config{}, "ab", "[3] [] []"},
		{config{}, "abd", "[3] [] [3]"},
		{config{MaxMsgs: 2}, "--cd", "[] [] [3 4]"},
		{config{MaxMsgs: 2}, "--c", "[2] [] [3]"},
		{config{MaxMsgsPerSubject: 1}, "--cd", "[] [] [3 4]"},
		{config{MaxMsgsPerSubject: 1}, "--c-", "[2] [] [3]"},
		{config{Retention: jetstream.WorkQueuePolicy}, "--c", "[] [] [3]"},
		{config{Retention: jetstream.WorkQueuePolicy}, "ab-", "[3] [1] []"},
	} {
		l := newLedger()
		l.delivered(1, "x", []byte("a"))
		l.delivered(2, "y", []byte("b"))
		l.saw(3, "x", []byte("c"))
		l.ackConfirmed([]byte("a"))
		var stream contents
		for _, letter := range c.has {
			if stream.last++; letter != '-' {
				stream.messages = append(stream.messages,
					jetstream.RawStreamMsg{Sequence: stream.last, Subject: subjects[letter], Data: []byte(string(letter))})
			}
		}
		_, lost, returned := l.compare(stream, c.config)
		if got := fmt.Sprint(lost, returned, l.undelivered(stream)); got != c.want {
			t.Errorf("%s: got %s, want %s", c.has, got, c.want)
		}
	}
}
