package bench

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/nats-io/nkeys"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/membershipd/control"
)

const (
	auditAim    = 2 * time.Second
	revocations = 10 // after an import; none may be refused
)

func userName(i int) string { return fmt.Sprintf("u%07d", i) }

func (t *trial) usersSize() string { return humanize.Comma(int64(t.scaled(usualUsers))) + " users" }

// users measures the rows that need many users.
func (t *trial) users(ctx context.Context) error {
	if !t.wants("access", "audit") {
		return nil
	}
	access, config := filepath.Join(t.dir, "access.yaml"), filepath.Join(t.dir, "users.conf")
	if err := writeUsers(t.scaled(usualUsers), access, config); err != nil {
		return err
	}
	return t.withCluster(ctx, t.spec(t.Membershipd), func(s *session) (err error) {
		if t.wants("access") {
			err = t.access(ctx, s, access, config)
		}
		if err == nil && t.wants("audit") {
			err = t.audit(ctx, s, access)
		}
		return err
	})
}

// writeUsers writes the same users as an access file and as a configuration of nats-server.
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
	return errors.Join(os.WriteFile(accessPath, access, 0o600), os.WriteFile(configPath, append(config, "]}\n"...), 0o600))
}

// access measures the processor time of the commands that read and check a file of users.
func (t *trial) access(ctx context.Context, s *session, access, config string) error {
	plain, err := t.command(ctx, t.NATSServer, "-t", "-c", config)
	if err != nil {
		return err
	}
	f := Figure{Name: "access", Size: t.usersSize(), Unit: "CPU s", Against: "nats-server -t with as many users"}
	t.record(f, cluster.NATSServer, plain.processor.Seconds())
	ours, err := t.administer(ctx, s, s.cluster.Nodes()[0], "apply", "--dry-run", "--file", access)
	if err == nil {
		t.record(f, cluster.Membershipd, ours.processor.Seconds())
	}
	return err
}

// audit disables users right after an import. It measures the longest time until the trail shows one.
func (t *trial) audit(ctx context.Context, s *session, access string) error {
	t.Note("importing %s", t.usersSize())
	if _, err := t.administer(ctx, s, s.cluster.Nodes()[0], "apply", "--file", access); err != nil {
		return err
	}
	client := control.New(s.conns[0])
	var longest time.Duration
	for i := range revocations {
		began := time.Now()
		if err := disableAudited(ctx, client, userName(i)); err != nil {
			return fmt.Errorf("disable a user and find that in the audit trail: %w", err)
		}
		longest = max(longest, time.Since(began))
	}
	t.record(Figure{Name: "audit", Size: t.usersSize(), Unit: "s", Aim: 1, Baseline: auditAim.Seconds(),
		Against: "the aim: nats-server has no trail"}, cluster.Membershipd, longest.Seconds())
	return nil
}

func disableAudited(ctx context.Context, client *control.Client, user string) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	ask := control.AuditRequest{Since: time.Now(), User: user}
	if _, err := client.DisableUser(ctx, user); err != nil {
		return err
	}
	disables := func(r control.AuditRecord) bool { return r.What == "users.disable" }
	for {
		page, err := client.Audit(ctx, ask)
		if err != nil || slices.ContainsFunc(page.Records, disables) {
			return err
		}
		if ask.After = page.Next; !page.More && !await.Sleep(ctx, settleEvery) {
			return ctx.Err()
		}
	}
}
