package snapshot

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/klauspost/compress/s2"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats-server/v2/server/archive"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// This file collects the states of a stream's consumers. It reads them from snapshots without messages that nats-server
// makes, so their content is exactly what the server would have sent.

// consumerPrefix starts the name of a consumer's entry in the archive.
const consumerPrefix = "consumers/"

// parallelConsumers is the number of consumers that are asked for their state at once. The client waits for the
// response meanwhile, usually with a timeout of a few seconds.
const parallelConsumers = 32

// consumers returns the consumers that belong in the snapshot. It fails if one of them does not answer.
func (j *job) consumers() ([]server.SnapshotConsumerState, error) {
	if j.request.NoConsumers {
		return nil, nil
	}
	archives := j.stream.ConsumerArchives(parallelConsumers)
	parts, errs := make([][]server.SnapshotConsumerState, len(archives)), make([]error, len(archives))
	var readers sync.WaitGroup
	for i, start := range archives {
		readers.Go(func() { parts[i], errs[i] = readConsumers(start) })
	}
	readers.Wait()
	return slices.Concat(parts...), cmp.Or(errs...)
}

func readConsumers(start seam.ConsumerArchive) ([]server.SnapshotConsumerState, error) {
	compressed, failed := start()
	consumers, err := decodeConsumers(archive.NewReader(s2.NewReader(compressed)))
	_ = compressed.Close() // a pipe
	return consumers, cmp.Or(<-failed, err)
}

func decodeConsumers(entries *archive.Reader) (consumers []server.SnapshotConsumerState, _ error) {
	for {
		entry, err := entries.Next()
		if err == io.EOF { //nolint:errorlint // a wrapped EOF is an archive that is cut short
			return consumers, nil
		}
		if err != nil {
			return nil, fmt.Errorf("read the consumers: %w", err)
		}
		if !strings.HasPrefix(entry.Name, consumerPrefix) {
			continue
		}
		var consumer server.SnapshotConsumerState
		if err := json.NewDecoder(entries).Decode(&consumer); err != nil {
			return nil, fmt.Errorf("read %s: %w", entry.Name, err)
		}
		consumers = append(consumers, consumer)
	}
}

// limitTo removes all sequences after last from a consumer's state, as nats-server does. Even a state that is older
// than the view can have them, because the consumer's leader may apply a message before the stream's leader does.
func limitTo(state *server.ConsumerState, last uint64) {
	state.Delivered.Stream = min(state.Delivered.Stream, last)
	state.AckFloor.Stream = min(state.AckFloor.Stream, last)
	maps.DeleteFunc(state.Pending, func(seq uint64, _ *server.Pending) bool { return seq > last })
	maps.DeleteFunc(state.Redelivered, func(seq, _ uint64) bool { return seq > last })
}
