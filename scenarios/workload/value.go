package workload

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// filler pads payloads.
const filler = "unibus."

// Hash maps a name to a number that is the same in every run.
func Hash(s string) uint64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(s)) // a hash takes every write
	return h.Sum64()
}

// uniqueID is the n-th value that a client writes. It is unique, and the same seed repeats it. A
// workload that resumes counts from 0 again, so the value includes the number of the run: a
// repeated message id could be dropped as a duplicate.
func (c *Client) uniqueID(n int) string {
	return fmt.Sprintf("%s.%d.%d.%08x", c.Name, c.Runs, n, uint32(c.env.Seed^c.env.Seed>>32))
}

// payload pads an id to size bytes.
func payload(id string, size int) []byte {
	if size <= len(id) {
		return []byte(id)
	}
	b := make([]byte, 0, size+len(filler))
	b = append(b, id...)
	b = append(b, ' ')
	for len(b) < size {
		b = append(b, filler...)
	}
	return b[:size]
}

// incompressiblePayload is like payload, but pads with pseudo-random bytes. The id is their seed, so that idOf can
// check them.
func incompressiblePayload(id string, size int) []byte {
	b := payload(id, size)
	if len(b) > len(id) {
		_, _ = rand.NewChaCha8(sha256.Sum256([]byte(id))).Read(b[len(id)+1:]) // never fails
	}
	return b
}

// idOf returns the id in a payload. If the padding is damaged it returns "damaged:...", which no
// client sends.
func idOf(data []byte) string {
	id, _, _ := strings.Cut(string(data), " ")
	if !bytes.Equal(data, payload(id, len(data))) && !bytes.Equal(data, incompressiblePayload(id, len(data))) {
		return history.Damaged + string(data[:min(len(data), 64)])
	}
	return id
}
