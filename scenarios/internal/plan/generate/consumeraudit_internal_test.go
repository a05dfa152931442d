package generate

import (
	"slices"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
)

func TestTheAuditAcknowledgesAMessageOnce(t *testing.T) {
	first, other, again := "$JS.ACK.S.C.1.7.1.100.1", "$JS.ACK.S.C.1.8.2.101.0", "$JS.ACK.S.C.2.7.3.100.0"
	if got, want := lastDeliveries([]string{first, other, again}), []string{other, again}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestTheAuditResetsOnlyAfterALostDelivery(t *testing.T) {
	const byFlow = jetstream.AckFlowControlPolicy
	for name, tc := range map[string]struct {
		lastAckSubject string
		policy         jetstream.AckPolicy
		pending        int
		want           bool
	}{
		"lost":               {"$JS.ACK.S.C.1.55.17.100.1", byFlow, 1, true},
		"all lost":           {"", byFlow, 1, true},
		"lost after a reset": {"$JS.ACK.S.C.1.30.18.100.1", byFlow, 1, true},
		"ack ignored":        {"$JS.ACK.S.C.1.56.18.100.0", byFlow, 1, false},
		"awaits no ack":      {"$JS.ACK.S.C.1.55.17.100.1", byFlow, 0, false},
		"must redeliver":     {"$JS.ACK.S.C.1.55.17.100.1", jetstream.AckAllPolicy, 1, false},
	} {
		info := jetstream.ConsumerInfo{Config: jetstream.ConsumerConfig{AckPolicy: tc.policy}, NumAckPending: tc.pending,
			Delivered: jetstream.SequenceInfo{Stream: 56, Consumer: 18}}
		if got := (&consumer{lastAckSubject: tc.lastAckSubject}).needsReset(info); got != tc.want {
			t.Errorf("%s: got %v, want %v", name, got, tc.want)
		}
	}
}
