package bench

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/nats-io/nkeys"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/membershipd/control"
)

// This file measures the rows "access" and "audit" of 'chaos bench --at-size'. membershipd reads its users from an
// access file ('membershipd apply'), and logs each change to them in an audit trail.

const (
	auditAim    = 2 * time.Second // goal for the delay until a change appears in the audit trail
	revocations = 10              // number of users to disable after the import; all requests must succeed
)

func userName(i int) string { return fmt.Sprintf("u%07d", i) }

func (t *sizeRun) usersSize() string { return humanize.Comma(int64(t.scaled(baseUsers))) + " users" }

// users measures the rows that need many users: access and audit.
func (t *sizeRun) users(ctx context.Context) error {
	if !t.wants("access", "audit") {
		return nil
	}
	access, config := filepath.Join(t.dir, "access.yaml"), filepath.Join(t.dir, "users.conf")
	if err := writeUsers(t.scaled(baseUsers), access, config); err != nil {
		return err
	}
	return t.withCluster(ctx, t.spec(t.Membershipd), func(s *session) error {
		if t.wants("access") {
			if err := t.access(ctx, s, access, config); err != nil {
				return err
			}
		}
		if t.wants("audit") {
			return t.audit(ctx, s, access)
		}
		return nil
	})
}

// writeUsers writes the same n users to a membershipd access file and to a nats-server configuration file.
func writeUsers(n int, accessPath, configPath string) error {
	access := []byte("users:\n")
	config := []byte("MEMBER: {publish: \"room.>\", subscribe: \"room.>\"}\nauthorization { users: [\n")
	for i := range n {
		raw := sha256.Sum256([]byte(userName(i))) // these users never log in
		key, err := nkeys.Encode(nkeys.PrefixByteUser, raw[:])
		if err != nil {
			return fmt.Errorf("create nkey: %w", err)
		}
		access = fmt.Appendf(access, "  %s:\n    nkey: %s\n    role: member\n", userName(i), key)
		config = fmt.Appendf(config, "  {nkey: %s, permissions: $MEMBER}\n", key)
	}
	if err := os.WriteFile(accessPath, access, 0o600); err != nil {
		return err
	}
	return os.WriteFile(configPath, append(config, "]}\n"...), 0o600)
}

// access compares the CPU time that 'membershipd apply --dry-run' and 'nats-server -t' need to validate the users.
func (t *sizeRun) access(ctx context.Context, s *session, accessPath, configPath string) error {
	plain, err := t.runCommand(ctx, t.NATSServer, "-t", "-c", configPath)
	if err != nil {
		return err
	}
	f := Figure{Name: "access", Size: t.usersSize(), Unit: "CPU s", Against: "nats-server -t with as many users"}
	t.record(f, cluster.NATSServer, plain.cpu.Seconds())
	ours, err := t.runAdminCommand(ctx, s, s.cluster.Nodes()[0], "apply", "--dry-run", "--file", accessPath)
	if err == nil {
		t.record(f, cluster.Membershipd, ours.cpu.Seconds())
	}
	return err
}

// audit imports the users and immediately disables a few. It measures the longest time from such a request until
// its record appears in the audit trail.
func (t *sizeRun) audit(ctx context.Context, s *session, accessPath string) error {
	t.Note("importing %s", t.usersSize())
	if _, err := t.runAdminCommand(ctx, s, s.cluster.Nodes()[0], "apply", "--file", accessPath); err != nil {
		return err
	}
	client := control.New(s.conns[0])
	var longest time.Duration
	for i := range revocations {
		began := time.Now()
		if err := disableAudited(ctx, client, userName(i)); err != nil {
			return fmt.Errorf("disable a user and wait for the audit record: %w", err)
		}
		longest = max(longest, time.Since(began))
	}
	// Aim is the highest acceptable ratio to Baseline, so 1 allows a delay of up to auditAim.
	t.record(Figure{Name: "audit", Size: t.usersSize(), Unit: "s", Aim: 1, Baseline: auditAim.Seconds(),
		Against: "the aim: nats-server has no trail"}, cluster.Membershipd, longest.Seconds())
	return nil
}

// disableAudited disables user, and waits until the audit trail has a record of it.
func disableAudited(ctx context.Context, client *control.Client, user string) error {
	ctx, cancel := context.WithTimeout(ctx, longTimeout)
	defer cancel()
	request := control.AuditRequest{Since: time.Now(), User: user}
	if _, err := client.DisableUser(ctx, user); err != nil {
		return err
	}
	isDisable := func(r control.AuditRecord) bool { return r.What == "users.disable" }
	for {
		page, err := client.Audit(ctx, request)
		if err != nil || slices.ContainsFunc(page.Records, isDisable) {
			return err
		}
		request.After = page.Next
		if !page.More && !await.Sleep(ctx, settleEvery) {
			return ctx.Err()
		}
	}
}
