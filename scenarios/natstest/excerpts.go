package natstest

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

const excerptBytes = 48

// excerpts keeps the first bytes of each payload, so that a failure can show which message it is about. The history
// itself has only a digest of the payload.
type excerpts struct {
	mu       sync.Mutex
	byDigest map[string]string // keyed by the text that digestSuffix matches
}

// digestSuffix matches the digest and the closing quote at the end of a quoted [history.AppValue].
var digestSuffix = regexp.MustCompile(` [0-9a-f]{8}"`)

// inspect stores the excerpt of a payload. The proxy calls it.
func (e *excerpts) inspect(x *history.Traffic, payload []byte) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.byDigest == nil {
		e.byDigest = map[string]string{}
	}
	e.byDigest[fmt.Sprintf(` %08x"`, uint32(x.Digest))] = string(payload[:min(len(payload), excerptBytes)])
}

// annotate adds the payload's excerpt to each message that the witnesses of r mention.
// A witness is a piece of evidence that a checker cites for a failure.
func (e *excerpts) annotate(r check.Result) check.Result {
	e.mu.Lock()
	defer e.mu.Unlock()
	for i, w := range r.Witnesses {
		r.Witnesses[i].Text = digestSuffix.ReplaceAllStringFunc(w.Text, func(digest string) string {
			// The match is inside a quoted string already, so drop the opening quote.
			return strconv.Quote(strings.TrimSuffix(digest, `"`) + " " + e.byDigest[digest])[1:]
		})
	}
	return r
}
