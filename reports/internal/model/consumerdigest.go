package model

import (
	"regexp"
	"strconv"
)

// consumerState is what one node reports about its replica of a consumer.
type consumerState struct {
	delivered, ackFloor     sequencePair
	ackPending, redelivered uint64
	pausedUntil             string // RFC 3339 in UTC; "" if not paused
	description             string // unique for each generated configuration, so it identifies the version
}

// A sequencePair is a message's stream sequence and the consumer sequence of its delivery.
type sequencePair struct{ stream, consumer uint64 }

// consumerDigest matches the whole digest that package observe writes for a consumer replica.
// Stored bundles contain this wording, so it must remain parsable even if the writer changes.
var consumerDigest = regexp.MustCompile(`(?s)^delivered up to (\d+)/(\d+), acknowledged up to (\d+)/(\d+), ` +
	`(\d+) unacknowledged, (\d+) redelivered(?:, paused until ([-\d]+T[\d:.]+Z))?(?:, described as (.+))?$`)

// parseConsumerState parses the digest of a consumer replica. It returns false unless the whole
// digest is understood.
func parseConsumerState(digest string) (consumerState, bool) {
	match := consumerDigest.FindStringSubmatch(digest)
	if match == nil {
		return consumerState{}, false
	}
	// Groups 1 to 6 are the numbers below, and groups 7 and 8 are the optional texts.
	s := consumerState{pausedUntil: match[7], description: match[8]}
	numbers := []*uint64{&s.delivered.stream, &s.delivered.consumer, &s.ackFloor.stream, &s.ackFloor.consumer,
		&s.ackPending, &s.redelivered}
	for i, field := range numbers {
		n, err := strconv.ParseUint(match[1+i], 10, 64)
		if err != nil {
			return consumerState{}, false
		}
		*field = n
	}
	return s, true
}
