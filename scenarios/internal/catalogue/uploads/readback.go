package uploads

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/workload"
)

// Drain records the objects that are whole. It puts them together itself, because the download of an object
// without chunks only times out.
func (w *replacers) Drain(ctx context.Context, e *workload.Env) error {
	c, err := w.Connected()
	if err != nil {
		return err
	}
	messages, err := c.Messages(ctx, stream)
	if err != nil {
		return fmt.Errorf("read %s back: %w", bucket, err)
	}
	stored := map[string][]byte{} // by subject
	for _, m := range messages {
		stored[m.Subject] = append(stored[m.Subject], m.Data...)
	}
	whole := map[uint64]history.Item{}
	for subject, body := range stored {
		if !strings.HasPrefix(subject, "$O."+bucket+".M.") {
			continue
		}
		var info jetstream.ObjectInfo
		_ = json.Unmarshal(body, &info) // a damaged record names no chunks, so its object counts as lost
		version, _ := strconv.ParseUint(info.Description, 10, 64)
		if bytes.Equal(stored["$O."+bucket+".C."+info.NUID], contentOf(version)) {
			whole[version] = history.Item{Target: bucket, Seq: version, Key: info.Name, Value: info.Description}
		}
	}
	for _, version := range slices.Sorted(maps.Keys(whole)) {
		e.Recorder.Item(whole[version])
	}
	last := w.versions.Load()
	e.Recorder.Drain(history.Drain{Target: bucket, Complete: true, Items: len(whole), First: 1, Last: last,
		Missing: int(last) - len(whole)})
	return nil
}
