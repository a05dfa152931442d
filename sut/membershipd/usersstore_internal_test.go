package membershipd

import (
	"errors"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// TestUsersCannotFillTheStore: a user can only fill the share of users, and the control plane keeps
// working. It changes a variable of all nodes, and so runs alone.
func TestUsersCannotFillTheStore(t *testing.T) {
	const left, message = 16 << 20, 512 << 10
	if streams.ReservedBytes() >= minMaxStore {
		t.Fatalf("the control plane keeps %d bytes, and a node may have no more than %d", streams.ReservedBytes(),
			minMaxStore)
	}
	specs := streams.BucketSpecs
	t.Cleanup(func() { streams.BucketSpecs = specs })
	streams.BucketSpecs = append([]streams.BucketSpec(nil), specs...)
	streams.BucketSpecs[0].MaxBytes += minMaxStore - minMaxStore/storeMargin - left - streams.ReservedBytes()
	c := newInProcess(t, func(m *Config) { m.MaxStore = minMaxStore })
	c.startAll()
	admin := c.api(c.admin, 0)
	eve := c.add(t, admin, "eve", access.RoleMember)
	nc, err := c.login(c.admin, 0)
	if err != nil {
		t.Fatal(err)
	}
	js := NewPatientJetStream(t, nc)
	ctx := servertest.Context(t)
	if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "LOGS", Subjects: []string{"logs"},
		Replicas: 3}); err != nil {
		t.Fatal(err)
	}
	body, acked := make([]byte, message), 0
	for err == nil && acked*message < minMaxStore/2 { // nats-server counts the used bytes about every second
		if _, err = js.Publish(ctx, "logs", body); err == nil {
			acked++
		}
	}
	var refused *jetstream.APIError
	if !errors.As(err, &refused) || refused.ErrorCode != codeAccountLimit {
		t.Errorf("after %d bytes of %d: %v", acked*message, left, err)
	}
	if acked*message < left/2 {
		t.Errorf("%d bytes were taken, %d are there", acked*message, left)
	}
	if _, err := admin.DisableUser(ctx, "eve"); err != nil {
		t.Errorf("disable a user: %v", err)
	}
	if _, err := c.login(eve, 1); err == nil {
		t.Error("a disabled user gets in")
	}
	c.ready(0, 1, 2)
}

// codeAccountLimit is "resource limits exceeded for account".
const codeAccountLimit = 10002
