package checkup

import (
	"slices"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
)

func interestCases(t *testing.T) []checkCase {
	unheard := func(s *snapshot) { s.stream("ORDERS").unsubscribed = []string{"orders.>"} }
	return []checkCase{
		{name: "a leader without its subscription", finds: []string{"stream-not-subscribed"},
			says: "has no subscription for orders.>", change: func(s *snapshot) { unheard(s); s.later(t, unheard) }},
		{name: "a leader that has yet to subscribe", change: func(s *snapshot) { s.later(t, unheard) }},
	}
}

func TestOnlySubscriptionsOfTheStreamsAccountCount(t *testing.T) {
	t.Parallel()
	c := testCluster{startNode(t, "n1", "", testAccounts)}
	_, err := c.jetStream(t, "app").CreateStream(t.Context(),
		jetstream.StreamConfig{Name: "BILLS", Subjects: []string{"bill.>"}})
	noError(t, err)
	sys := c.connect(t, "sys")
	_, err = sys.Conn.SubscribeSync("refund.*")
	noError(t, err)
	for _, source := range []Source{sys, c.monitor()} {
		s, err := look(t.Context(), []Source{source})
		noError(t, err)
		bills := s.stream("BILLS")
		bills.Config.Subjects = append(bills.Config.Subjects, "refund.*")
		if probeSubscriptions(t.Context(), s); !slices.Equal(bills.unsubscribed, []string{"refund.*"}) {
			t.Errorf("%T misses subscriptions for %q", source, bills.unsubscribed)
		}
	}
}
