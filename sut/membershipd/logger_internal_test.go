package membershipd

import (
	"log/slog"
	"testing"
)

// TestClientsWordsStopNoNode: nats-server puts the name of a client into the format of its errors.
func TestClientsWordsStopNoNode(t *testing.T) {
	for format, stops := range map[string]bool{
		`192.0.2.1:5 - cid:9 - "v1:go:Critical write error" - authentication error%s`: false,
		"Filestore [ORDERS] Critical write error: %s":                                 true,
	} {
		fatal, noted := make(chan error, 1), false
		(&serverLog{log: slog.New(slog.DiscardHandler), fatal: fatal, failed: func() { noted = true }}).Errorf(format, "")
		if (len(fatal) > 0) != stops || noted != stops {
			t.Errorf("%s: want a stop: %t", format, stops)
		}
	}
}
