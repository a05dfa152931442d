package program

import "github.com/unibus/unibus/sut/internal/serverbugs"

// ServerBug is a known bug of nats-server: what it does, and which releases have it.
type ServerBug = serverbugs.Bug

// KnownBug returns the bug of nats-server with an ID, or the zero value. Its slices are shared.
func KnownBug(id string) ServerBug { return serverbugs.Find(id) }
