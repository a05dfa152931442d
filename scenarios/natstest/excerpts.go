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

// excerpts has the beginnings of payloads, which the record leaves out, by their digests.
type excerpts struct {
	mu sync.Mutex
	of map[string]string
}

// digestIn matches the end of a quoted [history.AppValue].
var digestIn = regexp.MustCompile(` [0-9a-f]{8}"`)

func (e *excerpts) inspect(x *history.Traffic, payload []byte) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.of == nil {
		e.of = map[string]string{}
	}
	e.of[fmt.Sprintf(` %08x"`, uint32(x.Digest))] = string(payload[:min(len(payload), excerptBytes)])
}

// quote adds them to the messages that a result names.
func (e *excerpts) quote(r check.Result) check.Result {
	e.mu.Lock()
	defer e.mu.Unlock()
	for i, w := range r.Witnesses {
		r.Witnesses[i].Text = digestIn.ReplaceAllStringFunc(w.Text, func(digest string) string {
			return strconv.Quote(strings.TrimSuffix(digest, `"`) + " " + e.of[digest])[1:]
		})
	}
	return r
}
