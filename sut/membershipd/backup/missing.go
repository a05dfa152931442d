package backup

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"
)

const everyConsumer = "*"

// Missing is something that a backup could not save: a stream, or a consumer of a stream that was
// saved. Without a stream it is access: users, roles, rooms, members and settings.
type Missing struct {
	Stream   string `json:"stream,omitempty"`
	Consumer string `json:"consumer,omitempty"` // "*" for all
	Reason   string `json:"reason"`
}

// String says what is missing, and why.
func (m Missing) String() string {
	switch {
	case m.Stream == "":
		return "access: " + m.Reason
	case m.Consumer == "":
		return fmt.Sprintf("stream %s: %s", m.Stream, m.Reason)
	case m.Consumer == everyConsumer:
		return fmt.Sprintf("all consumers of stream %s: %s", m.Stream, m.Reason)
	}
	return fmt.Sprintf("consumer %s of stream %s: %s", m.Consumer, m.Stream, m.Reason)
}

// Incomplete returns an error that names what the backup lacks, or nil if it is complete.
func (b *File) Incomplete() error {
	if len(b.Missing) == 0 {
		return nil
	}
	return fmt.Errorf("the backup %s is incomplete; it lacks %s", b.Path, join(b.Missing))
}

// lacks reports whether the backup could not save that stream, or access if the name is empty.
func (b *File) lacks(stream string) (Missing, bool) {
	i := slices.IndexFunc(b.Missing, func(m Missing) bool { return m.Stream == stream && m.Consumer == "" })
	if i < 0 {
		return Missing{}, false
	}
	return b.Missing[i], true
}

// HasAccess reports whether the backup has users, roles, rooms, members and settings.
func (b *File) HasAccess() bool {
	_, lacks := b.lacks("")
	return !lacks
}

func join(missing []Missing) string {
	var all []string
	for _, m := range missing {
		all = append(all, m.String())
	}
	return strings.Join(all, "; ")
}

// reason returns an error as one line.
func reason(err error) string {
	if e, ok := errors.AsType[*jetstream.APIError](err); ok {
		return e.Description
	}
	return strings.ReplaceAll(err.Error(), "\n", "; ")
}
