package seam

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/nats-io/nats-server/v2/server"
)

// stateRoom holds the JSON of a state that has two sequences.
const stateRoom = 200

// ReserveStart returns a function that gives the consumer its first sequence. Only a plan of [Cues] may call it.
//
// An assignment may have a state, as in a restore. That cannot be chosen when the entry is committed: the meta group
// is locked then, and the entries before it may replace the stream. So the assignment gets blank room.
func (c NewConsumer) ReserveStart() func(first uint64) {
	const open = 2 // the kind of entry, and a brace
	own := slices.Concat(c.entry.Data[:open], bytes.Repeat([]byte(" "), stateRoom), c.entry.Data[open:])
	c.entry.Data = own
	return func(first uint64) {
		at := server.SequencePair{Stream: first - 1}
		state, _ := json.Marshal(server.ConsumerState{Delivered: at, AckFloor: at}) // cannot fail
		copy(own[open:], fmt.Sprintf(`"state":%s,`, state))
	}
}
