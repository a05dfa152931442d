package advice

import (
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/knownbugs"
)

// trackRecord has the least evidence that shows each bug of the track record with a symptom, by the bug's ID.
var trackRecord = map[string][]part{
	// A stream vanishes, or has no leader any more.
	"6888":      {killAndStartAll},
	"forgotten": {fault("kill", "n1")},
	"edited":    {scaleUp, fault("kill", "n1", "n2", "n3")},
	"scaled":    {scaleUp, killAndStartAll},
	"7556":      {flipBit(sharedFiles)},

	// Compare-and-set is not serialized, makes replicas diverge, or takes a missing key.
	"4320": {compareAndSet},
	"5644": {compareAndSet, fault("kill", "n1")},
	"5840": {compareAndSet, oneReplica},

	// A damaged block hides messages.
	"7549-flip":     {flipBit(filesOfPrefix + "S")},
	"7549-truncate": {truncate(filesOfPrefix + "S")},

	// A crash undoes what was acknowledged, and not yet synced.
	"7564":          {periodicSync, fault("power-failure", "n1", "n2", "n3")},
	"7567":          {periodicSync, fault("kill", "n1"), fault("power-failure", "n3")},
	"8036":          {periodicSync, fault("power-failure", "n1")},
	"3272":          {periodicSync, workQueue, killAndStartAll},
	"fsync-restart": {fault("fsync-error", "n1"), fault("power-failure", "n1")},

	// A stream drops messages that it must keep.
	"7594":      {fault("pause", "n1")},
	"6753":      {firstSequence, fault("restart", "n1")},
	"clock-age": {maxAge, fault("clock-forward", "n1")},
	"7760":      {interest, consumer(jetstream.ConsumerConfig{FilterSubjects: []string{"a", "b"}}), editConsumer},
	"8423":      {workQueue, schedules},
	"8431": {workQueue,
		consumer(jetstream.ConsumerConfig{AckPolicy: jetstream.AckFlowControlPolicy, FilterSubject: "a"})},

	// A mirror or a source skips messages, or stops.
	"8346": {source(jetstream.StreamSource{Name: "O"}), createAgain("O")},
	"5865": {mirror(jetstream.StreamSource{}), oneReplica},
	"6759": {mirror(jetstream.StreamSource{SubjectTransforms: []jetstream.SubjectTransformConfig{{}}})},
	"8630": {source(jetstream.StreamSource{External: &jetstream.ExternalStream{DeliverPrefix: "d"}}), stopsAfterOneWindow},

	// The answer to a request does not reach another site.
	"8316": {leafNode},
	"6894": {leafBehindGateway},

	// A stream takes no writes, or a replica stays behind.
	"6766":        {fault("push-account", "n1")},
	"8003":        {scaleUp},
	"lame-duck":   {fault("lame-duck", "n1")},
	"expected-id": {refusedLastID},
	"catch-up":    {fault("isolate", "n1"), replicaBehind},
}

func TestTrackRecordIsNamedByReleaseAndEvidence(t *testing.T) {
	for _, symptom := range knownbugs.Symptoms() {
		for id := range symptom.Bugs {
			b := knownbugs.Find(id)
			for _, release := range b.Shown {
				for _, code := range symptom.Codes {
					checkNaming(t, b, release, code)
				}
			}
		}
	}
}

func checkNaming(t *testing.T, b knownbugs.Bug, release, code string) {
	t.Helper()
	evidence, name := trackRecord[b.ID], "(bug "+b.ID+","
	if got := bugsNamed(t, release, code, evidence...); !strings.Contains(got, name) || strings.Count(got, "(bug ") != 1 {
		t.Errorf("%s on %s with the evidence of %s (%s): got %q", code, release, b.ID, b.What, got)
	}
	for _, other := range append([]string{"", "v2.8.4", b.FixedIn(release)}, b.Clean...) {
		if strings.Contains(bugsNamed(t, other, code, evidence...), name) {
			t.Errorf("%s is named on %q", b.ID, other)
		}
	}
	if strings.Contains(bugsNamed(t, release, "reordered", evidence...), name) {
		t.Errorf("%s is named for another failure", b.ID)
	}
	for i := range evidence {
		if rest := slices.Concat(evidence[:i], evidence[i+1:]); strings.Contains(bugsNamed(t, release, code, rest...), name) {
			t.Errorf("%s is named for %s without part %d of its evidence", b.ID, code, i+1)
		}
	}
}

func TestOnlyRestartsUnderLoadAreEvidence(t *testing.T) {
	for name, change := range map[string]part{
		"while the cluster forms": func(x *trial) { x.History.Ops[0].Invoke = 6e9 },
		"at the end of the run":   func(x *trial) { x.History.Events = x.History.Events[:len(x.History.Events)-3] },
	} {
		if got := bugsNamed(t, "v2.10.22", "stream-gone", killAndStartAll, change); got != "" {
			t.Errorf("kills %s: got %q", name, got)
		}
	}
}
