package model

import (
	"regexp"
	"strconv"
)

// consumerState is what one node reports about its own replica of a consumer.
type consumerState struct {
	delivered, ackFloor     sequencePair
	ackPending, redelivered uint64
	pausedUntil             string // in RFC 3339 and UTC; "" for no pause
	description             string // tells configurations apart
}

// sequencePair is a message's sequence in the stream, and that of its delivery by the consumer.
type sequencePair struct{ stream, consumer uint64 }

// consumerDigest matches the whole sentence that the package observe writes. Bundles store it, so this
// wording must stay readable beside any new one.
var consumerDigest = regexp.MustCompile(`(?s)^delivered up to (\d+)/(\d+), acknowledged up to (\d+)/(\d+), ` +
	`(\d+) unacknowledged, (\d+) redelivered(?:, paused until ([-\d]+T[\d:.]+Z))?(?:, described as (.+))?$`)

// parseConsumerState reads the digest of a consumer's replica. It returns false unless it can read all of it.
func parseConsumerState(digest string) (consumerState, bool) {
	match := consumerDigest.FindStringSubmatch(digest)
	if match == nil {
		return consumerState{}, false
	}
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
