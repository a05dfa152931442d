package access_test

import (
	"testing"

	"github.com/unibus/unibus/sut/membershipd/access"
)

func TestWhoseAConsumerIs(t *testing.T) {
	x, bobKey := access.NewIndex(), newKey(t)
	x.Apply(userRecord(t, 1, "alice", newKey(t), "shop"), userRecord(t, 2, "bob", bobKey, "shop"),
		userRecord(t, 3, "carol", newKey(t), "other"))
	for c, want := range map[access.Consumer]bool{
		{}:                                    false,
		{Creator: x.ConsumerCreator("bob")}:   true,
		{Creator: x.ConsumerCreator("carol")}: false,
		{Creator: "shop"}:                     true,
		{Creator: "former/alice/0"}:           true,
		{Creator: "former/alice/7"}:           false, // another user of that name
		{Owner: "bob"}:                        true,
		{Owner: "carol"}:                      false,

		{DeliverSubject: access.PlainInbox("bob") + "x"}:   true,
		{DeliverSubject: access.InboxByKey(bobKey) + ".x"}: true,
		{DeliverSubject: access.PlainInbox("carol") + "x"}: false,
	} {
		if got := x.MayChangeConsumer("alice", c); got != want {
			t.Errorf("%+v: alice may change it: %t", c, got)
		}
	}
}
