package check

import (
	"slices"

	"github.com/unibus/unibus/reports/history"
)

// This file supplies the read-back, the final read of a whole stream, for a stream that has vanished. The clients
// cannot read such a stream, and a failed read-back is normally no evidence. But if the cluster says that the stream
// does not exist, then the stream holds no messages, and the checkers must count its acked writes as lost.

// finalContents returns the result of read, which is [drained] or [drainedStream]. If the read-back is missing or
// incomplete because the target has vanished, it returns an empty read-back instead of the error.
func finalContents(h *history.History, target string,
	read func(*history.History, string) (readback, error)) (readback, error) {
	rb, err := read(h, target)
	if err == nil {
		return rb, nil
	}
	for _, stream := range []string{target, "KV_" + target} { // operations on a bucket name the bucket, not its stream
		if at, ok := vanishedAt(h, stream); ok {
			return readback{drain: history.Drain{Target: target, At: at, Complete: true}}, nil
		}
	}
	return rb, err
}

// vanishedAt returns the time of the stream's last description, if that description says that the stream is gone, and
// no operator action can have deleted the stream.
func vanishedAt(h *history.History, stream string) (at int64, vanished bool) {
	seen := StreamMetadata{Target: stream}.observations(h)
	first := slices.IndexFunc(seen, func(o observation) bool { return o.Status == history.StreamFound })
	if first < 0 {
		return 0, false
	}
	last := seen[len(seen)-1]
	return last.event.At, last.Status == history.StreamAbsent && !operatorEffectsBetween(h, &seen[first], last).mayBeGone
}
