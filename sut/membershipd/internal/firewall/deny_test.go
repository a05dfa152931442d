package firewall_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/internal/firewall"
)

// catalog has a stream with "orders.>", and in it a consumer of everything and one of "orders.new".
// It knows neither the stream ELECTING nor the consumer "electing".
type catalog struct{}

func (catalog) Holds(stream string) ([]string, error) {
	if stream == "ELECTING" {
		return nil, errors.New("no leader")
	}
	return map[string][]string{"ORDERS": {"orders.>"}, "NEWS": {"news.>"}}[stream], nil
}

func (catalog) Delivers(_, consumer string) ([]string, error) {
	if consumer == "electing" {
		return nil, errors.New("no leader")
	}
	return map[string][]string{"all": {">"}, "new": {"orders.new"}}[consumer], nil
}

// TestDeniedSubjectsInStreams holds that a user for whom "orders.secret.>" is denied cannot read it
// from a stream either.
func TestDeniedSubjectsInStreams(t *testing.T) {
	rules := aliceRules
	rules.Denied, rules.Catalog = []string{"orders.secret.>"}, catalog{}
	rules.MayPublish = func(s string) bool { return below(s, "$JS.") }
	filter := func(stream, more string) string { return fmt.Sprintf(`{"stream_name":%q,"config":{%s}}`, stream, more) }
	for _, tc := range []struct {
		subject, body string
		allowed       bool
	}{
		{"$JS.API.CONSUMER.CREATE.NEWS.c", filter("NEWS", ``), true},
		{"$JS.API.CONSUMER.CREATE.ORDERS.c", filter("ORDERS", ``), false},
		{"$JS.API.CONSUMER.CREATE.ORDERS", filter("ORDERS", `"filter_subject":"orders.>"`), false},
		{"$JS.API.CONSUMER.CREATE.ORDERS", filter("ORDERS", `"filter_subject":"orders.*.1"`), false},
		{"$JS.API.CONSUMER.CREATE.ORDERS.c.orders.new", filter("ORDERS", `"filter_subject":"orders.new"`), true},
		{"$JS.API.CONSUMER.CREATE.ORDERS.c", filter("ORDERS", `"filter_subjects":["orders.new","orders.secret.1"]`), false},
		{"$JS.API.CONSUMER.CREATE.ORDERS.c", filter("ORDERS", `"filter_subjects":["orders.new","orders.old"]`), true},
		{"$JS.API.CONSUMER.DURABLE.CREATE.ORDERS.c", filter("ORDERS", `"durable_name":"c"`), false},
		{"$JS.API.CONSUMER.MSG.NEXT.ORDERS.all", `1`, false},
		{"$JS.API.CONSUMER.MSG.NEXT.ORDERS.new", `1`, true},
		{"$JS.ACK.ORDERS.all.1.1.1.1.0", `+NXT`, false},
		{"$JS.ACK.ORDERS.new.1.1.1.1.0", `+NXT`, true},
		{"$JS.API.DIRECT.GET.ORDERS.orders.new", ``, true},
		{"$JS.API.DIRECT.GET.ORDERS.orders.secret.1", ``, false},
		{"$JS.API.DIRECT.GET.ORDERS.orders.>", ``, false},
		{"$JS.API.DIRECT.GET.ORDERS", `{"seq":1}`, false},
		{"$JS.API.DIRECT.GET.NEWS", `{"seq":1}`, true},
		{"$JS.API.DIRECT.GET.ORDERS", `{"last_by_subj":"orders.new"}`, true},
		{"$JS.API.DIRECT.GET.ORDERS", `{"multi_last":["orders.new","orders.>"]}`, false},
		{"$JS.API.STREAM.MSG.GET.ORDERS", `{"seq":1}`, false},
		{"$JS.API.STREAM.MSG.GET.ORDERS", `{"seq":1,"multi_last":["orders.new"]}`, false},
		{"$JS.API.STREAM.MSG.GET.ORDERS", `{"seq":1,"next_by_subj":"orders.new"}`, true},
		{"$JS.API.STREAM.MSG.GET.ORDERS", `{"last_by_subj":"orders.secret.1"}`, false},
		{"$JS.API.STREAM.PURGE.ORDERS", ``, false},
		{"$JS.API.STREAM.PURGE.ORDERS", `{"filter":"orders.new"}`, true},
		{"$JS.API.STREAM.PURGE.ORDERS", `null {"filter":"orders.new"}`, false},
		{"$JS.API.STREAM.PURGE.NEWS", ``, true},
		{"$JS.API.STREAM.MSG.DELETE.ORDERS", `{"seq":1}`, false},
		{"$JS.API.STREAM.MSG.DELETE.NEWS", `{"seq":1}`, true},
		{"$JS.API.STREAM.INFO.ORDERS", ``, true},
		{"$JS.API.STREAM.INFO.ORDERS", `{"subjects_filter":"orders.new"}`, true},
		{"$JS.API.STREAM.INFO.ORDERS", `{"subjects_filter":">"}`, false},
	} {
		text := fmt.Sprintf("PUB %s %s %d\r\n%s\r\n", tc.subject, inbox, len(tc.body), tc.body)
		got, err := filterWith(rules, text, 1)
		if err != nil || (got == text) != tc.allowed || strings.Contains(got, "_R_.denied.orders.secret.>") == tc.allowed {
			t.Errorf("%s %s\nbecomes %q, %v", tc.subject, tc.body, got, err)
		}
	}
	for _, subject := range []string{"$JS.API.DIRECT.GET.ELECTING.x", "$JS.API.CONSUMER.MSG.NEXT.ORDERS.electing"} {
		got, err := filterWith(rules, "PUB "+subject+" "+inbox+" 0\r\n\r\n", 1)
		if err != nil || !strings.Contains(got, "_R_.unavailable.") {
			t.Errorf("%s without an answer of JetStream becomes %q, %v", subject, got, err)
		}
	}
	ack := "PUB $JS.ACK.ORDERS.all.1.1.1.1.0 0\r\n\r\n"
	if got, _ := filterWith(rules, ack, 0); got != ack {
		t.Errorf("a plain acknowledgement becomes %q", got)
	}
}

func TestDeniedDeliveriesAreLeftOut(t *testing.T) {
	const (
		allowed = "MSG orders.new 1 $JS.ACK.ORDERS.c.1 23\r\nMSG orders.secret.1 1 0\r\n"
		denied  = "MSG orders.secret.1 1 $JS.ACK.ORDERS.c.2 6\r\nsecret\r\n" +
			"HMSG orders.secret.2 1 12 12\r\nNATS/1.0\r\n\r\n\r\n"
		sent = denied + allowed + denied + "PING\r\n" + allowed + denied
		want = allowed + "PING\r\n" + allowed
	)
	rules := aliceRules
	rules.Denied = []string{"orders.secret.>"}
	for size := 1; size <= len(sent); size++ {
		client := newPieces("", 0)
		conn := firewall.Wrap(client, nil)
		conn.Permit(rules)
		for piece := range slices.Chunk([]byte(sent), size) {
			if _, err := conn.Write(piece); err != nil {
				t.Fatal(err)
			}
		}
		if got := client.written.String(); got != want {
			t.Fatalf("in pieces of %d bytes, the client gets %q", size, got)
		}
	}
}
