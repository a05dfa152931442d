package membershipd

import (
	"encoding/json"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nats.go/micro"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// application is a user whose role has every grant.
type application struct {
	nc *nats.Conn
	js jetstream.JetStream
}

func (application) must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func TestApplicationNeedsNoAdministrator(t *testing.T) {
	t.Parallel()
	s := newStage(t, nil)
	s.stream(t, "ORDERS", "orders.>")
	s.stream(t, "FOREIGN", "foreign.>")
	s.stream(t, "KV_carts", "$KV.carts.>")
	_, err1 := s.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "OBJ_images", AllowRollup: true,
		Subjects: []string{"$O.images.C.>", "$O.images.M.>"}})
	before := access.Role{Name: "shop", Subscribe: []string{"shop.>"},
		Streams: []access.StreamGrant{{Name: "ORDERS", Access: access.StreamRead}},
		Buckets: []access.BucketGrant{{Name: "carts", Access: access.BucketWrite}}}
	s.role(t, before)
	nc := s.user(t, "shop", "shop", 1)
	js := servertest.JetStream(t, nc)
	app := application{nc, js}
	app.must(t, err1)
	app.refused(t, "$JS.API.STREAM.LIST", "$JS.API.CONSUMER.PAUSE.ORDERS.shop", "$O.images.C.x", "$SRV.INFO")

	role := before
	role.ObjectStores = []access.BucketGrant{{Name: "images", Access: access.BucketWrite}}
	role.Consumers, role.Services, role.Discover, role.ListStreams = []string{"ORDERS/shop"}, []string{"shop"}, true, true
	s.role(t, role)
	t.Run("objects", app.testObjects)
	t.Run("service", app.testService)
	t.Run("lists", app.testLists)
	t.Run("pause", app.testPause)

	role.ListStreams = false
	s.role(t, role)
	app.refused(t, "$JS.API.STREAM.LIST", "$JS.API.STREAM.PURGE.ORDERS", "$JS.API.STREAM.PURGE.KV_carts",
		"$JS.API.STREAM.DELETE.OBJ_images", "$O.other.C.x", "$JS.API.CONSUMER.PAUSE.ORDERS.other")
}

func (a application) refused(t *testing.T, subjects ...string) {
	t.Helper()
	for _, subject := range subjects {
		if allowed(t, a.nc, subject, nil) {
			t.Errorf("%s is allowed", subject)
		}
	}
}

func (a application) testObjects(t *testing.T) {
	store, err := a.js.ObjectStore(t.Context(), "images")
	a.must(t, err)
	_, err1 := store.PutString(t.Context(), "logo", "old")
	_, err2 := store.PutString(t.Context(), "logo", "new")
	got, err3 := store.GetString(t.Context(), "logo")
	a.must(t, err1, err2, err3, store.Delete(t.Context(), "logo"))
	stream, err := a.js.Stream(t.Context(), "OBJ_images")
	a.must(t, err)
	if left := stream.CachedInfo().State.Msgs; got != "new" || left != 1 {
		t.Errorf("the object was %q, and its deletion leaves %d messages", got, left)
	}
}

func (a application) testService(t *testing.T) {
	service, err := micro.AddService(a.nc, micro.Config{Name: "shop", Version: "1.0.0"})
	a.must(t, err)
	for _, subject := range []string{"$SRV.PING.shop", "$SRV.INFO.shop", "$SRV.STATS.shop." + service.Info().ID} {
		_, err := a.nc.Request(subject, nil, servertest.WaitTimeout)
		a.must(t, err)
	}
	if !maySubscribe(t, a.nc, "$SRV.PING") || maySubscribe(t, a.nc, "$SRV.PING.other") {
		t.Error("the service must listen for all services and for itself, and for no other")
	}
}

func (a application) testLists(t *testing.T) {
	own := []string{"KV_carts", "OBJ_images", "ORDERS"}
	var described []string
	list := a.js.ListStreams(t.Context())
	for info := range list.Info() {
		described = append(described, info.Config.Name)
	}
	if list.Err() != nil || !slices.Equal(described, own) {
		t.Errorf("the list has %v: %v", described, list.Err())
	}
	for request, want := range map[string]struct {
		names []string
		total int
	}{
		``: {own, 3}, `{"offset":2}`: {own[2:], 3}, `{"offset":9}`: {nil, 3}, `{"offset":-1}`: {own, 3},
		`{"subject":"orders.1"}`: {own[2:], 1}, `{"subject":"foreign.1"}`: {}, `{`: {},
	} {
		m, err := a.nc.Request("$JS.API.STREAM.NAMES", []byte(request), servertest.WaitTimeout)
		a.must(t, err)
		var got struct {
			Streams []string
			Total   int
			Error   *jetstream.APIError
		}
		a.must(t, json.Unmarshal(m.Data, &got))
		if !slices.Equal(got.Streams, want.names) || got.Total != want.total || (got.Error != nil) != (request == `{`) {
			t.Errorf("%s: %s", request, m.Data)
		}
	}
}

func (a application) testPause(t *testing.T) {
	_, err1 := PatientJetStream{a.js}.CreateConsumer(t.Context(), "ORDERS", jetstream.ConsumerConfig{Durable: "shop"})
	paused, err2 := a.js.PauseConsumer(t.Context(), "ORDERS", "shop", time.Now().Add(time.Hour))
	resumed, err3 := a.js.ResumeConsumer(t.Context(), "ORDERS", "shop")
	a.must(t, err1, err2, err3)
	if !paused.Paused || resumed.Paused {
		t.Errorf("paused: %+v, resumed: %+v", paused, resumed)
	}
}
