package model

import (
	"strings"

	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file bounds what a stored message adds to its stream's byte count, for the checks of max_bytes and of stream
// infos. The size is not always known: the server may add or rewrite headers, and some messages are never read back.
// An entry is what the model knows about one sequence, and its observations are the message as clients read it.

// maxAddedHeaderBytes bounds the size of the headers that servers add to a message.
const maxAddedHeaderBytes = 512

// sizeOf returns bounds on what an entry adds to the stream's byte count. If the stream had several
// create requests, the storage type may be uncertain.
func (s *stream) sizeOf(e *entry) amount {
	inMemory := func(c *streamConfig) bool { return c.Storage == "memory" }
	// A message takes less room in memory than in a file.
	least := e.sizeIn(s.configs.ever(wholeRun, inMemory)).Least
	most := e.sizeIn(s.configs.always(wholeRun, inMemory)).Most
	return bounds(least, most)
}

// sizeIn returns bounds on the entry's size in a memory store or a file store. The size is exact if
// the payload and the stored headers are known.
func (e *entry) sizeIn(memory bool) amount {
	const maxMessageBytes = 1 << 23
	storedBytes := func(header int) int64 {
		return semantics.StoredBytes(len(e.Subject)+header+e.Padding+len(e.Data), header > 0, memory)
	}
	payloadKnown := false
	for _, x := range e.observations {
		payloadKnown = payloadKnown || !x.noPayload
		headerSizeKnown := !x.noHeaders && (x.headerSize > 0 || len(x.Header) == 0)
		if payloadKnown && headerSizeKnown {
			return bounds(storedBytes(x.headerSize), storedBytes(x.headerSize))
		}
	}
	sentKnown := e.hasPlainPublish() && e.Subject != ""
	switch {
	case sentKnown && !hasRewritableHeader(e.publish.Wire.Message):
		asSent := storedBytes(headerBytes(e.publish.Wire.Header))
		return bounds(asSent, asSent)
	case sentKnown, payloadKnown:
		return bounds(storedBytes(0), storedBytes(headerBytes(e.Header))+maxAddedHeaderBytes)
	}
	return bounds(0, maxMessageBytes)
}

// sentBytes returns the size of the publish's headers and payload, which max_msg_size limits.
func (c *call) sentBytes() int64 {
	return int64(headerBytes(c.Wire.Header) + c.Wire.Padding + len(c.Wire.Data))
}

// maxBytesAddedInTransit returns how much a publish can grow before its stream compares it with max_msg_size.
func (c *call) maxBytesAddedInTransit() (n int64) {
	if c.Wire.Get(headerExpectedID) != "" { // membershipd converts an expected message ID into an expected sequence
		n += int64(len(headerExpectedSeq + ": 18446744073709551615\r\n"))
	}
	for name := range c.Wire.Header {
		// The servers on the path of a traced message add and rewrite trace headers.
		if name == "Nats-Trace-Dest" || strings.EqualFold(name, "traceparent") {
			n += maxAddedHeaderBytes
		}
	}
	return n
}

// headerBytes returns the encoded size of a header block, or 0 if it is empty.
func headerBytes(header map[string][]string) (n int) {
	for name, values := range header {
		for _, v := range values {
			n += len(name + ": " + v + "\r\n")
		}
	}
	if n == 0 {
		return 0
	}
	return n + len("NATS/1.0\r\n\r\n")
}
