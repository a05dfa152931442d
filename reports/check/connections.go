package check

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// Connections demands that clients keep their connections during a part of the run.
type Connections struct {
	Window     Window   `json:"window"`
	Clients    []string `json:"clients,omitempty"`     // prefixes of names; empty means all
	MinClients int      `json:"min_clients,omitempty"` // connected at the start of the window; 0 means 1
}

// Name implements Checker.
func (Connections) Name() string { return "connections" }

func (c Connections) judge(h *history.History) (judgement, error) {
	w, err := c.Window.Span(h)
	if err != nil {
		return judgement{}, err
	}
	ended := newViolation(CodeDisconnected, promiseKept, "client {connection|connections} ended")
	for _, x := range h.Conns {
		if hasPrefix(x.Client, c.Clients) && !connected(x) && w.Has(x.At) {
			ended.add(atTime(x.At), "%s lost its connection to %s %.3f s into the window (%s): %s", x.Client,
				orDash(x.Node), seconds(x.At-w.From), x.State, orDash(x.Err))
		}
	}
	open := c.open(h, w.From)
	return judgement{
		figures:    []Figure{count("clients", open), secs("window_s", w.length())},
		violations: []*violation{ended},
		whyInconclusive: tooFew(CodeTooFewClients, open, max(c.MinClients, 1),
			"clients were connected when the window began"),
		passReason: fmt.Sprintf("%s connected when the window began, and stayed connected for its %.1f s.",
			text.Count(open, "{client was|clients were}"), seconds(w.length())),
	}, nil
}

// connected reports whether a change of a connection leaves the client connected.
func connected(x history.Conn) bool { return x.State == "connected" || x.State == "reconnected" }

// byTime returns the changes of connections in the order of time.
func byTime(conns []history.Conn) []history.Conn {
	return slices.SortedStableFunc(slices.Values(conns), func(a, b history.Conn) int { return cmp.Compare(a.At, b.At) })
}

// open counts the clients that are connected at a time.
func (c Connections) open(h *history.History, at int64) int {
	on := map[string]bool{}
	for _, x := range byTime(h.Conns) {
		if x.At > at || !hasPrefix(x.Client, c.Clients) {
			continue
		}
		if connected(x) {
			on[x.Client] = true
		} else {
			delete(on, x.Client)
		}
	}
	return len(on)
}

func (c Connections) corruptions() []Corruption {
	return []Corruption{{"disconnect", Fail, CodeDisconnected, "a client", c.disconnect}}
}

// disconnect ends a connection in the window.
func (c Connections) disconnect(h *history.History, rng *rand.Rand) string {
	w, _ := c.Window.Span(h)
	i := pick(rng, h.Conns, func(x *history.Conn) bool { return hasPrefix(x.Client, c.Clients) })
	if i < 0 {
		return ""
	}
	x := h.Conns[i]
	x.State, x.At, x.Err = "disconnected", w.From+rng.Int64N(w.length()), "corrupted"
	h.Conns = append(slices.Clone(h.Conns), x)
	return fmt.Sprintf("ended the connection of %s", x.Client)
}
