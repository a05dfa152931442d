package history

import (
	"encoding/json"
	"errors"
)

// This file stores an operation that does not fit into one line of the file.
//
// An operation includes all its answers, so a fetch of 10,000 messages exceeds maxLine. The JSON of such an operation
// is cut into parts, which are written as consecutive lines. The reader joins the parts and decodes the operation.

// An opPart is one line of a long operation.
type opPart struct {
	JSON []byte `json:"json"` // in base64, because a cut can fall inside a character
	Last bool   `json:"last,omitempty"`
}

// partBytes leaves room in a line for the growth by base64.
const partBytes = maxLine / 2

// putParts writes the JSON of a long operation, and reports whether that worked. The lock is held.
func (r *Recorder) putParts(encoded []byte) bool {
	for len(encoded) > 0 {
		n := min(partBytes, len(encoded))
		part, _ := json.Marshal(opPart{JSON: encoded[:n], Last: n == len(encoded)}) // plain values
		if !r.putLine(tOpPart, part) {
			return false
		}
		encoded = encoded[n:]
	}
	return true
}

var errUnfinishedOp = errors.New("the last part of a long operation is missing")

// decodePart reads one part of a long operation, and adds the operation after its last part.
func (h *History) decodePart(d *decoder, body []byte) error {
	var part opPart
	if err := d.decode(body, &part); err != nil {
		return err
	}
	if len(part.JSON) == 0 {
		return errors.New("a part of a long operation is empty")
	}
	d.longOp = append(d.longOp, part.JSON...)
	if !part.Last {
		return nil
	}
	encoded := d.longOp
	d.longOp = nil
	return h.decodeOp(d, encoded)
}
