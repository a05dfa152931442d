package backup

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// A stream without allow_msg_ttl keeps messages beyond the TTL that they had in its origin, but
// nats-server drops them in a restore. It knows the header only in its exact spelling.
const (
	ttlHeader     = "\r\n" + server.JSMessageTTL + ":"
	keptTTLHeader = "\r\nNats-Ttl:"
)

// cargo is a stream as a move or a restore must deliver it. A snapshot is not enough: it lacks the
// failed jobs of consumers, and how far the sources are.
type cargo struct {
	config    config
	state     state
	stored    func(context.Context, func(entry) error) error // the messages of the snapshot
	consumers []*reader
	sources   []source
	packed    time.Time
	created   []time.Time // of the stream at the target, as reported by its leaders during the verification
	notes     []string    // what will be different
}

func (c *cargo) note(format string, args ...any) {
	c.notes = append(c.notes, "stream "+c.config.Name+": "+fmt.Sprintf(format, args...))
}

// each calls do with every message as it must arrive.
func (c *cargo) each(ctx context.Context, do func(entry) error) error {
	return c.stored(ctx, func(e entry) error { return do(c.adapt(e)) })
}

// adapt changes the headers that would mislead the target.
func (c *cargo) adapt(e entry) entry {
	if c.config.ignoresTTL(e) {
		e.content = slices.Concat(bytes.ReplaceAll(e.content[:e.HeaderSize], []byte(ttlHeader), []byte(keptTTLHeader)),
			e.content[e.HeaderSize:])
	}
	if s, _ := c.sourceOf(e); s != nil {
		return s.adapt(e)
	}
	return e
}

func (c config) ignoresTTL(e entry) bool { return !c.AllowTTL && e.ttl() > 0 }

func ignoredTTLNote(stream string, messages uint64) string {
	return fmt.Sprintf("stream %s: %d messages get the header Nats-Ttl in place of Nats-TTL, so that they stay", stream,
		messages)
}
