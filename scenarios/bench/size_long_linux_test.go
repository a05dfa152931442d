//go:build long

package bench

import (
	"os"
	"slices"
	"testing"
	"time"
)

func TestAtSize(t *testing.T) {
	o, tmp := options(t), t.TempDir()
	t.Setenv("TMPDIR", tmp)
	figures, err := AtSize(t.Context(), o, Sizes{Scales: []float64{minScale}, Replicas: 1, IdleFor: time.Second})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, f := range figures {
		if got = append(got, f.Name+" "+f.Size); f.Ratio != f.Membershipd/f.Baseline || f.Against == "" {
			t.Errorf("got %+v, want the ratio to a named baseline", f)
		}
	}
	want := []string{"start 2.0 MB", "start-reads 2.0 MB", "backup 2.0 MB", "verify-memory 2.0 MB", "scrub 200 kB",
		"compare-cpu 667 kB", "compare-memory 667 kB", "access 10 users", "audit 10 users", "idle 1 stream",
		"publish-cpu 10 messages", "publish-memory 10 messages", "ack-cpu 10 messages", "ack-memory 10 messages",
		"deliver-cpu 10 messages", "deliver-memory 10 messages", "streams-cpu 1 stream", "streams-memory 1 stream",
		"streams-growth 1 stream"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if left, err := os.ReadDir(tmp); err != nil || len(left) > 0 {
		t.Errorf("left %v behind: %v", left, err)
	}
}
