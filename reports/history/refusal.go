package history

import (
	"slices"
	"time"
)

const refusalKind = "refusal"

// briefRefusal is how long a call may be refused before it succeeds. A client needs a moment to follow an edit.
const briefRefusal = int64(10 * time.Second)

// Refusal says that a setting, a limit or a permission makes the server refuse a call of a test client.
type Refusal struct {
	Client string
	Call   string // "create a consumer"
	Target string // as in Op.Target; "" if the server's answer does not tell
	Answer string // in the server's words; "" once the same call has succeeded
}

// Event is the refusal in a record.
func (r Refusal) Event() Event {
	return Event{Kind: refusalKind, Name: r.Call, Detail: r.Answer,
		Data: map[string]any{"client": r.Client, "target": r.Target}}
}

// Refusals lists those of a record, but for the calls that succeeded soon after.
func Refusals(h *History) []Refusal {
	type begun struct {
		index int
		at    int64
	}
	var all []Refusal
	open := map[Refusal]begun{}
	for _, e := range h.Events {
		if e.Kind != refusalKind {
			continue
		}
		r := Refusal{Call: e.Name}
		r.Client, _ = e.Data["client"].(string)
		r.Target, _ = e.Data["target"].(string)
		if e.Detail != "" {
			open[r] = begun{len(all), e.At}
			r.Answer = e.Detail
			all = append(all, r)
		} else if b, ok := open[r]; ok && e.At-b.at < briefRefusal {
			all[b.index].Answer = ""
		}
	}
	return slices.DeleteFunc(all, func(r Refusal) bool { return r.Answer == "" })
}
