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

// This file reads the object store back after the run. An object store is a stream: "$O.BUCKET.M.NAME" holds an
// object's metadata, and "$O.BUCKET.C.NUID" holds its chunks. The workload (replacers.go) numbers each version that it
// puts, stores the number as the description, and derives the content from it (contentOf). Each intact object is
// recorded as a history.Item with its version as the sequence, so that the checker for key-value buckets can look for
// lost versions.

// Drain implements [workload.Workload]. It records every object whose content is intact. It assembles the objects
// from the stream's messages itself, because downloading an object whose chunks are missing would only time out.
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
		// This joins the chunks of an object. A metadata subject has only one message, because each put rolls it up.
		stored[m.Subject] = append(stored[m.Subject], m.Data...)
	}
	intact := map[uint64]history.Item{}
	for subject, body := range stored {
		if !strings.HasPrefix(subject, "$O."+bucket+".M.") {
			continue
		}
		var info jetstream.ObjectInfo
		_ = json.Unmarshal(body, &info) // damaged metadata names no chunks, so its object counts as lost
		version, _ := strconv.ParseUint(info.Description, 10, 64)
		if bytes.Equal(stored["$O."+bucket+".C."+info.NUID], contentOf(version)) {
			intact[version] = history.Item{Target: bucket, Seq: version, Key: info.Name, Value: info.Description}
		}
	}
	for _, version := range slices.Sorted(maps.Keys(intact)) {
		e.Recorder.Item(intact[version])
	}
	// The versions are numbered from 1, so every version that is not among the intact objects counts as missing.
	last := w.versions.Load()
	e.Recorder.Drain(history.Drain{Target: bucket, Complete: true, Items: len(intact), First: 1, Last: last,
		Missing: int(last) - len(intact)})
	return nil
}
