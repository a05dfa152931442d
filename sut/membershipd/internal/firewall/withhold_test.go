package firewall_test

import (
	"testing"

	"github.com/unibus/unibus/sut/membershipd/internal/firewall"
)

func TestDeliveriesFromAWithheldStreamAreLeftOut(t *testing.T) {
	const (
		other = "MSG news 1 $JS.ACK.NEWS.ORDERS.1.1.1.1.0 2\r\nhi\r\n" + "MSG orders.new 1 2\r\nhi\r\n" +
			"MSG news 1 $JS.ACK.ORDERS.hash.NEWS.c.1.1.1.1.0 2\r\nhi\r\n"
		orders = "MSG orders.new 1 $JS.ACK.ORDERS.c.1.1.1.1.0 6\r\nsecret\r\n" +
			"HMSG orders.new 1 $JS.ACK._.hash.ORDERS.c.1.1.1.1.0 12 12\r\nNATS/1.0\r\n\r\n\r\n"
	)
	var withheld func(string) bool
	rules := aliceRules
	rules.Withheld = func() func(string) bool { return withheld }
	client := newPieces("", 0)
	conn := firewall.Wrap(client, nil)
	conn.Permit(rules)
	receive := func() string {
		client.written.Reset()
		if _, err := conn.Write([]byte(orders + other + orders)); err != nil {
			t.Fatal(err)
		}
		return client.written.String()
	}

	withheld = func(stream string) bool { return stream == "ORDERS" }
	if got := receive(); got != other {
		t.Errorf("while ORDERS is withheld, the client gets %q", got)
	}
	withheld = nil
	if got := receive(); got != orders+other+orders {
		t.Errorf("afterwards, the client gets %q", got)
	}
}
