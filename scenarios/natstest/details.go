package natstest

import (
	"fmt"
	"strings"
	"sync"

	"github.com/unibus/unibus/reports/history"
)

const excerptBytes = 48

// place is where a message is stored.
type place struct {
	stream string
	seq    uint64
}

// details keeps what Verify needs of messages, and the record leaves out.
type details struct {
	mu       sync.Mutex
	excerpts map[uint64]string // of payloads, by digest
	origins  map[place]place   // of the messages that a source has copied
	passing  map[uint64]bool   // the digests of messages with a TTL or a schedule
}

func (d *details) inspect(x *history.Traffic, payload []byte, header func(string) string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.excerpts == nil {
		d.excerpts, d.origins, d.passing = map[uint64]string{}, map[place]place{}, map[uint64]bool{}
	}
	d.excerpts[x.Digest] = string(payload[:min(len(payload), excerptBytes)])
	if header("Nats-TTL")+header("Nats-Schedule") != "" {
		d.passing[x.Digest] = true
	}
	var from place
	if _, err := fmt.Sscan(header("Nats-Stream-Source"), &from.stream, &from.seq); err == nil {
		d.origins[place{x.Stream, x.Seq}] = from
	}
}

// expires reports whether the server removes the message at a time of its own.
func (d *details) expires(x *history.Traffic) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.passing[x.Digest]
}

func (d *details) origin(of place) (place, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	from, ok := d.origins[of]
	return from, ok
}

// name identifies a message by the place where it was first stored, and by its content.
func (d *details) name(first place, digest uint64) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return strings.TrimSpace(fmt.Sprintf("%s#%d %08x %s", first.stream, first.seq, uint32(digest), d.excerpts[digest]))
}
