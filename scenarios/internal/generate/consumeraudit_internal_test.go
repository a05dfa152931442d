package generate

import (
	"slices"
	"testing"
)

func TestTheAuditAcknowledgesAMessageOnce(t *testing.T) {
	first, other, again := "$JS.ACK.S.C.1.7.1.100.1", "$JS.ACK.S.C.1.8.2.101.0", "$JS.ACK.S.C.2.7.3.100.0"
	if got, want := lastDeliveries([]string{first, other, again}), []string{other, again}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
