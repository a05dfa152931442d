package restore

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/operator"
	"github.com/unibus/unibus/scenarios/traffic"
)

// This file checks that the second backup has not lost a whole stream to the kill. Only ARCHIVE is restored from that
// backup, because clients keep writing to the other streams. So "membershipd backup verify" restores each backup into a
// temporary server instead, and each stream must reach at least as far in the second backup as in the first.

// An inventory is what "membershipd backup verify" reports about a backup.
type inventory struct {
	exit    int
	lastSeq map[string]uint64 // by stream; empty unless exit is 0
}

func (a *archive) compareBackups(ctx context.Context, r *engine.Run) error {
	first, err := a.verify(ctx, r, "first")
	if err != nil {
		return err
	}
	second, err := a.verify(ctx, r, "second")
	if err != nil {
		return err
	}
	var incomplete []string
	for _, name := range []string{stream, traffic.OrdersStream, traffic.BucketStream} {
		// Each of these streams had messages before the first backup.
		if first.lastSeq[name] == 0 || second.lastSeq[name] < first.lastSeq[name] {
			incomplete = append(incomplete, fmt.Sprintf("%s ends at %d in the first backup and at %d in the second",
				name, first.lastSeq[name], second.lastSeq[name]))
		}
	}
	r.Measure(secondInventory, strings.Join(incomplete, "; "),
		map[string]any{"exit": max(first.exit, second.exit), incompleteStreams: len(incomplete)})
	return nil
}

// verify runs "membershipd backup verify" on the backup NAME.tar.
func (a *archive) verify(ctx context.Context, r *engine.Run, name string) (inventory, error) {
	c := &operator.Command{Name: "verify-" + name}
	exit, err := c.Run(ctx, r, "backup", "verify", a.file(name+".tar"), "--json")
	found := inventory{exit: exit, lastSeq: map[string]uint64{}}
	if err != nil || exit != 0 {
		return found, err
	}
	var report struct {
		Streams []struct {
			Name    string `json:"name"`
			LastSeq uint64 `json:"last_seq"`
		} `json:"streams"`
	}
	_, document, _ := strings.Cut(c.Output(), "{") // progress lines may come first
	if err := json.NewDecoder(strings.NewReader("{" + document)).Decode(&report); err != nil {
		return found, fmt.Errorf("read the output of 'membershipd backup verify': %w", err)
	}
	for _, s := range report.Streams {
		found.lastSeq[s.Name] = s.LastSeq
	}
	return found, nil
}
