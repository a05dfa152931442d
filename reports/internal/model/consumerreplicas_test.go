package model

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports/history"
)

// replicasSay adds the digests of the replicas of C on n1, n2 and so on.
func (s story) replicasSay(digests ...string) {
	for i, digest := range digests {
		s.Replicas = append(s.Replicas, history.Replica{Node: fmt.Sprint("n", i+1), Target: "A/S/C", At: s.now + 1,
			Source: history.SourceConsumers, Digest: digest, Replicas: len(digests)})
	}
}

// checkReplicas judges a consumer of three messages by the digests of its replicas.
func checkReplicas(digests ...string) Report {
	s := story{&script{}}
	s.configure(apiCreate, "")
	s.makes("C", "")
	s.fill("a", "b", "c")
	s.audits()
	s.replicasSay(digests...)
	return Check(&s.History, Options{})
}

// storedDigest has the wording of stored bundles. It must not follow a change of the writer.
const storedDigest = "delivered up to 3/6, acknowledged up to 1/4, 2 unacknowledged, 5 redelivered"

func TestStoredConsumerStatesAreReadable(t *testing.T) {
	t.Parallel()
	const second, fraction = "2030-01-01T00:00:07Z", "2030-01-01T00:00:07.25Z"
	for _, c := range []struct{ ending, pausedUntil, description string }{
		{ending: ""},
		{ending: ", paused until " + second, pausedUntil: second},
		{ending: ", described as c-1", description: "c-1"},
		{ending: ", paused until " + fraction + ", described as c-1", pausedUntil: fraction, description: "c-1"},
		{ending: ", described as 1/2\n, paused until " + second, description: "1/2\n, paused until " + second},
	} {
		want := consumerState{
			delivered: sequencePair{stream: 3, consumer: 6}, ackFloor: sequencePair{stream: 1, consumer: 4},
			ackPending: 2, redelivered: 5, pausedUntil: c.pausedUntil, description: c.description,
		}
		if got, ok := parseConsumerState(storedDigest + c.ending); !ok || got != want {
			t.Errorf("with the ending %q: got %+v (%t), want %+v", c.ending, got, ok, want)
		}
	}
}

func TestAnUnreadableConsumerStateIsNotExamined(t *testing.T) {
	t.Parallel()
	want := []string{
		"The replica of the consumer S/C on n1: its state is unreadable.",
		"The replica of the consumer S/C on n2: its state is unreadable.",
	}
	for name, digest := range map[string]string{
		"empty":                  "",
		"only the first part":    "delivered up to 3/6",
		"one part reworded":      strings.Replace(storedDigest, "unacknowledged", "pending", 1),
		"a number too large":     strings.Replace(storedDigest, "3/", "18446744073709551616/", 1),
		"a new part in front":    "1 waiting, " + storedDigest,
		"a new part at the end":  storedDigest + ", 1 waiting",
		"a part after the pause": storedDigest + ", paused until 2030-01-01T00:00:07Z, 1 waiting",
	} {
		if r := checkReplicas(digest, digest); len(r.Violations) > 0 || !slices.Equal(r.NotExamined, want) {
			t.Errorf("%s: violations %+v, not examined %q", name, r.Violations, r.NotExamined)
		}
	}
}

func TestAnUnreadableConsumerStateHidesNoOther(t *testing.T) {
	t.Parallel()
	r := checkReplicas("unreadable", storedDigest, storedDigest+", described as new")
	if len(r.Violations) != 1 || r.Violations[0].Rule != consumerDiverged {
		t.Errorf("n2 and n3 disagree, but the violations are %+v", r.Violations)
	}
}
