package check

import (
	"regexp"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file decides when "no fault is active", for the checkers [Answered] and [Resets].

// changesLeader matches the JetStream API calls that make a Raft group elect a leader or change its peers.
var changesLeader = regexp.MustCompile(`STEPDOWN|MOVE|EVACUATE`)

// disturbedPeriods returns the periods in which a correct cluster may drop a request or reset a replica. Each begins
// with a fault, an operator action, a restart or a client's request for another leader, and includes the recovery.
func disturbedPeriods(h *history.History) semantics.Spans {
	periods := semantics.Spans(semantics.InstabilityOf(h).Unmerged)
	for op := range operations(h, "", history.Sent) {
		// ParseAPICall takes the verb in ACCOUNT.STREAM.MOVE for the name of a stream.
		call := parseCall(op.Key)
		ofSystem := call.API == "ACCOUNT.STREAM" && changesLeader.MatchString(call.Stream)
		if op.Outcome != history.Failed && !wasRefused(op) && (ofSystem || changesLeader.MatchString(call.API)) {
			periods = append(periods, semantics.Between(op.Invoke, max(op.Invoke, op.Complete)+semantics.Election))
		}
	}
	return periods.Merged()
}

// wasRefused reports whether the JetStream API answered a request with an error.
func wasRefused(op *history.Op) bool {
	return op.Wire != nil && len(op.Wire.Answers) > 0 && strings.Contains(op.Wire.Answers[0].Data, `"error":`)
}

// apiOfDomain matches the prefix of the JetStream API in a domain.
var apiOfDomain = regexp.MustCompile(`^\$JS\.[^.]+\.API\.`)

// parseCall is [history.ParseAPICall] for a subject that may name a JetStream domain.
func parseCall(subject string) history.APICall {
	call := history.ParseAPICall(subject)
	if call.Stream == "API" && call.API != "ACK" {
		return history.ParseAPICall(apiOfDomain.ReplaceAllLiteralString(subject, "$JS.API."))
	}
	return call
}
