package program

import "github.com/unibus/unibus/sut/internal/serverbugs"

// ServerBug describes a known nats-server bug and the releases that have it.
type ServerBug = serverbugs.Bug

// KnownBug returns the nats-server bug with the given ID, or the zero value if there is none. The caller must not
// modify the result's slices.
func KnownBug(id string) ServerBug { return serverbugs.Find(id) }
