package calls

import (
	"testing"

	"github.com/nats-io/nats-server/v2/server"
)

func TestARetryOfAnEarlierTermSkipsNothing(t *testing.T) {
	t.Parallel()
	for copied, want := range map[uint64]uint64{0: 0, 7: 8, 9: 10, 20: 10} {
		retry := server.ConsumerConfig{DeliverPolicy: server.DeliverByStartSequence, OptStartSeq: 10}
		resumeSource(&retry, &server.StreamSource{}, copied)
		if retry.OptStartSeq != want || (retry.DeliverPolicy == server.DeliverAll) != (want == 0) {
			t.Errorf("behind %d it asks for %v from %d, want %d", copied, retry.DeliverPolicy, retry.OptStartSeq, want)
		}
	}
}
