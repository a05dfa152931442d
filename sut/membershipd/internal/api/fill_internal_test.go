package api

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

func TestFills(t *testing.T) {
	var f fills
	const look, now = 0, 100 * time.Millisecond // after the first look
	at := func(d time.Duration) time.Time { return time.Unix(1, 0).Add(d) }
	for i, step := range []struct {
		look  time.Duration
		bytes uint64
		size  int
		want  bool
	}{
		{look, 50, 30, true},
		{look, 50, 21, false}, // earlier records count
		{look, 50, 20, true},
		{now + fillMemory, 50, 1, false}, // they still count: they may have been in flight when the size was read
		{now + fillMemory + 1, 95, 6, false},
		{now + fillMemory + 1, 95, 5, true}, // the size includes them by now
	} {
		if got := f.reserve(at(step.look+now), "b", at(step.look), step.bytes, 100, step.size); got != step.want {
			t.Errorf("step %d: %t", i, got)
		}
	}
	if !f.reserve(at(now), "other", at(look), 0, 100, 100) {
		t.Error("buckets are not counted each by itself")
	}
}

func TestIsFull(t *testing.T) {
	full := &streams.APIError{Code: 503, ErrCode: streams.CodeStoreFailed, Description: "maximum bytes exceeded"}
	for _, err := range []error{nil, errors.New("maximum bytes exceeded"),
		&streams.APIError{ErrCode: streams.CodeStoreFailed, Description: "input/output error"},
		&streams.APIError{ErrCode: streams.CodeWrongSequence, Description: full.Description}} {
		if isFull(err) {
			t.Errorf("%v", err)
		}
	}
	if !isFull(fmt.Errorf("publish: %w", full)) {
		t.Error("the refusal of a full bucket is not known")
	}
}

// TestSettingInFullBucket requires a certain refusal, not "unknown".
func TestSettingInFullBucket(t *testing.T) {
	c := newCluster(t, 64<<10)
	a := c.node("n1")
	for _, size := range []int{4 << 10, 64, 0} { // to the last byte
		var err error
		for i := 0; err == nil; i++ {
			subject := streams.KeySubject(streams.BucketSettings, fmt.Sprintf("junk-%d-%d", size, i))
			_, err = a.js.Publish(t.Context(), subject, nil, make([]byte, size), nil)
		}
		if !isFull(err) {
			t.Fatalf("fill the settings: %v", err)
		}
	}
	_, err := a.write(t.Context(), self, "settings.put", "motd", "x", nil)
	wantControl(t, err, control.Unavailable)
}

// TestRevokingAlwaysHasRoom fills the buckets in the eyes of the API, and tries changes of all
// kinds.
func TestRevokingAlwaysHasRoom(t *testing.T) {
	c := newCluster(t, 0)
	a := c.node("n1")
	percent := uint64(0)
	healthy := a.health
	a.health = func() health.Snapshot {
		s := healthy()
		for _, b := range streams.All() {
			s.Facts.Buckets = append(s.Facts.Buckets, health.BucketFacts{Name: b.Label, Bytes: percent * 10_000,
				MaxBytes: 1_000_000})
		}
		return s
	}
	// unlike self, not the daemon
	administrator := caller{key: c.add(a, "rosa", access.RoleAdmin), control: access.ControlWrite}
	c.add(a, "olga", access.RoleAdmin)
	wide := access.Role{Name: "trader", Publish: []string{"orders.>", "prices.>"}, Subscribe: []string{"news.>"}}
	c.change(a.rolePut, control.RolePutRequest{Role: wide})
	c.change(a.rolePut, control.RolePutRequest{Role: access.Role{Name: "unused"}})
	c.change(a.roomCreate, control.RoomCreateRequest{Name: "desk", Owner: "olga", Subjects: []string{"desk.>"}})
	for i := range 4 {
		name := fmt.Sprint("user", i)
		c.add(a, name, "trader")
		c.change(a.roomGrant, control.RoomGrantRequest{Room: "desk", User: name, Level: access.LevelMember})
	}
	narrow := wide
	narrow.Publish, narrow.Deny = wide.Publish[:1], []string{"orders.secret"}
	next := 0
	for _, step := range []struct {
		what  string
		until uint64 // percent
		do    handler
		req   func() any
	}{
		{"add a user", 90, a.userAdd, func() any {
			next++
			return control.UserAddRequest{Name: fmt.Sprint("new", next), Key: userKey(t), Role: "trader"}
		}},
		{"replace a key", 95, a.userRotate, func() any {
			return control.UserRotateRequest{Name: "olga",
				Key: userKey(t)}
		}},
		{"put a setting", 90, a.put, func() any { return control.PutRequest{Name: "motd", Value: "x"} }},
		{"disable a user", 100, a.userDisable, func() any {
			next++
			return control.UserRequest{
				Name: fmt.Sprint("user", next%4)}
		}},
		{"narrow a role", 100, a.rolePut, func() any { return control.RolePutRequest{Role: narrow} }},
		{"take a user out of a room", 100, a.roomRevoke, func() any {
			next++
			return control.RoomRevokeRequest{Room: "desk", User: fmt.Sprint("user", next%4)}
		}},
		{"delete a role", 100, a.roleDelete, func() any { return control.RoleRequest{Name: "unused"} }},
	} {
		for _, percent = range []uint64{89, 92, 97} {
			body, err := json.Marshal(step.req())
			if err != nil {
				t.Fatal(err)
			}
			_, err = step.do(t.Context(), administrator, body)
			if ok := err == nil || strings.Contains(err.Error(), "there is no role"); ok != (percent < step.until) {
				t.Errorf("%s in a bucket that is %d %% full: %v", step.what, percent, err)
			}
			a.fills = fills{}
		}
	}
	percent = 97
	_, err := a.rolePut(t.Context(), administrator, mustJSON(t, control.RolePutRequest{Role: wide}))
	wantControl(t, err, control.Unavailable)
}

// TestLongLists holds that lists of more than one message's size are answered, page by page.
func TestLongLists(t *testing.T) {
	c := newCluster(t, 0)
	a := c.node("n1")
	for i := range 40 {
		if _, err := a.write(t.Context(), self, "settings.put", fmt.Sprintf("s%02d", i), strings.Repeat("\x01", 32<<10),
			nil); err != nil {
			t.Fatal(err)
		}
	}
	var names []string
	for after, pages := "", 1; ; pages++ {
		resp, err := a.list(t.Context(), self, mustJSON(t, control.PageRequest{After: after}))
		if err != nil {
			t.Fatal(err)
		}
		page := resp.(control.ListResponse)
		if size := len(mustJSON(t, page)); size > 1<<20 {
			t.Errorf("page %d has %d bytes", pages, size)
		}
		for _, s := range page.Settings {
			names = append(names, s.Name)
		}
		if after = page.Next; after == "" {
			break
		}
	}
	if len(names) != 40 || !slices.IsSorted(names) || names[39] != "s39" {
		t.Errorf("got %d settings: %v", len(names), names)
	}
}

func mustJSON(t *testing.T, v any) []byte {
	t.Helper()
	b, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return b
}
