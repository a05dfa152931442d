package history

import (
	"slices"
	"time"
)

const refusalKind = "refusal"

// refusalGracePeriod is the time within which a refused call must succeed for the refusal to be ignored.
// Clients need a moment to adapt to a configuration update.
const refusalGracePeriod = int64(10 * time.Second)

// A Refusal records that the server rejected a test client's call because of a setting, a limit or
// a permission.
type Refusal struct {
	Client string
	Call   string // "create a consumer"
	Target string // as in Op.Target; "" if the server's answer does not tell
	Answer string // the server's error text; "" records that the same call has now succeeded
}

// Event encodes the refusal as a history event.
func (r Refusal) Event() Event {
	return Event{Kind: refusalKind, Name: r.Call, Detail: r.Answer,
		Data: map[string]any{"client": r.Client, "target": r.Target}}
}

// Refusals returns the refusals in h, omitting calls that succeeded shortly afterwards.
func Refusals(h *History) []Refusal {
	type pending struct {
		index int
		at    int64
	}
	var all []Refusal
	open := map[Refusal]pending{} // each call's latest refusal; the keys have no Answer
	for _, e := range h.Events {
		if e.Kind != refusalKind {
			continue
		}
		r := Refusal{Call: e.Name}
		r.Client, _ = e.Data["client"].(string)
		r.Target, _ = e.Data["target"].(string)
		if e.Detail != "" {
			open[r] = pending{len(all), e.At}
			r.Answer = e.Detail
			all = append(all, r)
		} else if latest, ok := open[r]; ok && e.At-latest.at < refusalGracePeriod {
			all[latest.index].Answer = "" // the call soon succeeded, so mark the refusal for deletion below
		}
	}
	return slices.DeleteFunc(all, func(r Refusal) bool { return r.Answer == "" })
}
