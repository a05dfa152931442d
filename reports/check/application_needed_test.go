package check_test

import (
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

func TestStoppedReaderThatARuleNeeds(t *testing.T) {
	const silent = "stays-silent"
	stop := func(s *shopRun, consumer string) {
		s.add(history.Traffic{Kind: history.AppUnsubscribe, Stream: "ORDERS", Consumer: consumer})
	}
	givesUp := func(s *shopRun) { stop(s, "billing"); s.at(20).order(1) }
	pause := func(s *shopRun, length int64) {
		s.add(history.Traffic{Kind: history.AppRequest, Subject: "$JS.API.CONSUMER.PAUSE.ORDERS.billing", TTL: length})
	}
	// closesView stops a second consumer, which has seen an order that was billed.
	closesView := func(s *shopRun) {
		s.add(history.Traffic{Kind: history.AppConsumer, Stream: "ORDERS", Consumer: "view",
			State: &history.State{Subjects: []string{">"}}})
		order := s.order(7)
		s.deliver(order, 1).Consumer = "view"
		delivery := s.deliver(order, 1)
		s.publish("invoices", 7, "7")
		s.say(history.SaidAck, delivery)
		stop(s, "view")
	}
	judgeShops(t, check.AppFollows, []appCase{
		{"under a fault", silent, givesUp},
		{"without a fault", silent, func(s *shopRun) { givesUp(s.at(8)) }},
		{"the rule does not cover the first and the next message", silent, func(s *shopRun) {
			s.at(0.5).deliver(&history.Traffic{Subject: "notes", Stream: "ORDERS"}, 1)
			s.at(11).plain("orders", 1, "")
			givesUp(s)
		}},
		{"another rule has the first key", silent, func(s *shopRun) {
			givesUp(s)
			for _, x := range s.Traffic {
				x.Keys = append([]history.Key{{By: "shop", Value: "1"}}, x.Keys...)
			}
		}},
		{"an ephemeral consumer after the fault", silent, func(s *shopRun) {
			s.at(16).sell(2)
			givesUp(s)
			s.readWith("e", history.State{Subjects: []string{">"}, AckWait: 2e9})
		}},
		{"it leaves only a backlog", silent, func(s *shopRun) { s.order(1); stop(s, "billing") }},
		{"a pause", silent, func(s *shopRun) { pause(s, 1000*sec); s.at(20).order(1) }},
		{"a pause that is renewed", silent, func(s *shopRun) {
			pause(s, 45*sec)
			s.at(20).order(1)
			pause(s.at(50), 45*sec)
		}},

		{"a pause that ends", "", func(s *shopRun) { pause(s, 40*sec); s.at(51).sell(1) }},
		{"no cause follows", "", func(s *shopRun) { stop(s, "billing"); s.at(20).plain("orders", 1, "") }},
		{"just before the end", "", func(s *shopRun) { stop(s, "billing"); s.at(55).order(1) }},
		{"a live view", "", func(s *shopRun) { closesView(s); s.at(20).sell(1) }},
		{"a live view ahead of a backlog", "", func(s *shopRun) { closesView(s); s.at(20).order(1) }},
		{"a live view ahead of slow work", "", func(s *shopRun) { closesView(s); s.deliver(s.at(20).order(1), 1) }},
	})
}
