//go:build long

package membershipd

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// smallBuckets gives every bucket the same size until the test ends.
func smallBuckets(t *testing.T, size int64) {
	t.Helper()
	old := streams.BucketSpecs
	t.Cleanup(func() { streams.BucketSpecs = old }) // runs after the nodes have ended
	streams.BucketSpecs = slices.Clone(old)
	for i := range streams.BucketSpecs {
		streams.BucketSpecs[i].MaxBytes = size
	}
}

// TestAlmostFull holds that nothing is added to a bucket that is almost full, and that existing
// records can still be changed. It changes a variable of all nodes, and so runs alone.
func TestAlmostFull(t *testing.T) {
	smallBuckets(t, 64<<10)
	c := newInProcess(t, nil)
	c.startAll()
	admin, ctx := c.api(c.admin, 0), t.Context()
	c.add(t, admin, "eve", access.RoleMember)
	c.add(t, admin, "olga", access.RoleMember)
	if _, err := admin.CreateRoom(ctx, control.RoomCreateRequest{Name: "desk", Owner: "olga",
		Subjects: []string{"desk.>"}}); err != nil {
		t.Fatal(err)
	}
	role := access.Role{Name: "reader", Description: strings.Repeat("x", 200), Subscribe: []string{"a.>"}}
	if _, err := admin.PutRole(ctx, control.RolePutRequest{Role: role}); err != nil {
		t.Fatal(err)
	}
	if _, err := admin.Grant(ctx, "desk", "eve", access.LevelMember); err != nil {
		t.Fatal(err)
	}
	large := strings.Repeat("x", 4<<10)
	for bucket, add := range map[string]func(i int) error{
		streams.BucketUsers: func(i int) error {
			_, pub := userKey(t)
			_, err := admin.AddUser(ctx, control.UserAddRequest{Name: fmt.Sprintf("user-%d", i), Key: pub,
				Role: access.RoleMember})
			return err
		},
		streams.BucketRoles: func(i int) error {
			role := role
			role.Name = fmt.Sprintf("role-%d", i)
			for j := range 20 {
				role.Deny = append(role.Deny, fmt.Sprintf("a.%d.%s", j, strings.Repeat("x", 40)))
			}
			_, err := admin.PutRole(ctx, control.RolePutRequest{Role: role})
			return err
		},
		streams.BucketSettings: func(i int) error {
			_, err := admin.Put(ctx, fmt.Sprintf("setting-%d", i), large, nil)
			return err
		},
	} {
		n := 0
		for ; n < 1000; n++ {
			err := add(n)
			if err != nil { // records since the last look count twice, so the bucket may still have room
				c.lookAgain(t, 0)
				err = add(n)
			}
			if err == nil {
				continue
			}
			wantControl(t, err, control.Unavailable)
			if !strings.Contains(err.Error(), bucket) || !strings.Contains(err.Error(), "%") {
				t.Errorf("it does not say which bucket is how full: %v", err)
			}
			break
		}
		if n < 5 || n == 1000 {
			t.Fatalf("%s took %d", bucket, n)
		}
		c.wantFill(t, bucket, 80, 90)
	}
	var users []control.UserAddRequest
	for i := range 100 {
		_, pub := userKey(t)
		users = append(users, control.UserAddRequest{Name: fmt.Sprintf("imported-%d", i), Key: pub,
			Role: access.RoleMember})
	}
	resp, err := admin.ImportUsers(ctx, users)
	if err == nil && resp.Error != nil {
		err = resp.Error // the first users had room
	}
	wantControl(t, err, control.Unavailable)
	c.wantFill(t, streams.BucketUsers, 80, 90)
	_, pub := userKey(t)
	c.wantEverywhere(t, access.Users, mustChange(t)(admin.DisableUser(ctx, "eve")))
	mustChange(t)(admin.EnableUser(ctx, "eve"))
	mustChange(t)(admin.Revoke(ctx, "desk", "eve"))
	mustChange(t)(admin.Grant(ctx, "desk", "eve", access.LevelMember)) // the bucket of members has room
	if _, err := admin.Get(ctx, "setting-0"); err != nil {
		t.Errorf("read a setting: %v", err)
	}
	if _, err := admin.List(ctx); err != nil {
		t.Errorf("list the settings: %v", err)
	}
	role.Description = "changed"
	mustChange(t)(admin.PutRole(ctx, control.RolePutRequest{Role: role}))
	mustChange(t)(admin.RotateUser(ctx, "eve", pub))
	if _, err := admin.Scale(ctx, 3); err != nil {
		t.Errorf("the daemon's own setting: %v", err)
	}

	// Only a writer that bypasses the API gets beyond that. The API must then refuse with
	// certainty.
	js := streams.Client{NC: c.nodes[0].running.Load().Control}
	for bucket, change := range map[string]func() error{
		streams.BucketUsers:    func() error { _, err := admin.DisableUser(ctx, "eve"); return err },
		streams.BucketSettings: func() error { _, err := admin.Scale(ctx, 3); return err },
	} {
		// To the last byte. The leader counts a message twice until it has applied it, so only a round that
		// stores nothing shows that the bucket is full.
		for n, before := 0, -1; n > before; {
			await.Sleep(ctx, settlePoll)
			before = n
			for _, size := range []int{4 << 10, 64, 0} {
				var err error
				for ; err == nil; n++ {
					_, err = js.Publish(ctx, streams.KeySubject(bucket, fmt.Sprintf("junk-%d", n)), nil, make([]byte, size), nil)
				}
				n-- // it was refused
				if !strings.Contains(err.Error(), "maximum bytes exceeded") {
					t.Fatalf("fill %s: %v", bucket, err)
				}
			}
		}
		wantControl(t, change(), control.Unavailable)
	}
}

// lookAgain waits until earlier records no longer count twice.
func (c *inProcess) lookAgain(t *testing.T, i int) {
	t.Helper()
	since := time.Now()
	untilTrue(t, "the node looks at its buckets", func() bool {
		return c.nodes[i].evaluator.View().At.Sub(since) > time.Second
	})
}

// wantFill requires that each node reports how full a bucket is, in percent.
func (c *inProcess) wantFill(t *testing.T, bucket string, least, most uint64) {
	t.Helper()
	for i := range c.nodes {
		untilTrue(t, fmt.Sprintf("%s shows how full %s is", c.confs[i].Name, bucket), func() bool {
			buckets := c.nodes[i].status().Buckets
			b := buckets[slices.IndexFunc(buckets, func(b health.Bucket) bool { return b.Name == bucket })]
			return b.MaxBytes == 64<<10 && b.Bytes*100 >= least*b.MaxBytes && b.Bytes*100 <= (most+1)*b.MaxBytes
		})
	}
}
