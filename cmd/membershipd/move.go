package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/membershipd/backup"
	"github.com/unibus/unibus/sut/membershipd/control"
)

// This file has the command line of "membershipd move"; backup.Move does the work. To "fence" a stream is to make it
// refuse publishes, so that it does not change while it is copied.

const moveHelp = `
Streams, buckets and object stores keep their sequences and timestamps, and consumers keep their
positions.

The command first fences the streams at the source, which makes them reject publishes. It then copies
the streams, reads them back, and opens them at the target. Publishes fail during the move, which takes
longer with more data. Afterwards, point the clients to the target. The source keeps its data and stays
fenced; on nats-server, an empty stream UNIBUS_MOVED_NAME keeps clients from reopening stream NAME.
TMPDIR needs three times the size of the streams.

An error or Ctrl-C lifts the fence. After a kill, run the same command again to continue, or add --undo.
A stream that is already open at the target, or has accepted new messages there, is never deleted.

--dry-run reads every stream, and briefly creates empty streams of the same kind at the target to
check that it accepts them. It changes nothing else.`

// mover implements "move in" and "move out".
//
// The embedded target is not the target of the move. It holds the flags with which every client command connects to
// membershipd, whichever way the data moves, and supplies flags, callFor and print.
type mover struct {
	target
	toMembershipd bool // from nats-server to membershipd
	getenv        func(string) string
	plainLogin    natsLogin // connection to nats-server
	move          backup.Move
	users         userMove
	undo, force   bool
}

func newMove(getenv func(string) string) *cobra.Command {
	c := &cobra.Command{
		Use: "move", Short: "Migrate streams and users from or to nats-server", Args: cobra.NoArgs,
		Example: "  membershipd move in --nats-context prod --dry-run --nkey-file admin.nk",
		RunE:    func(*cobra.Command, []string) error { return errors.New(`a command is missing: "in" or "out"`) },
	}
	c.AddCommand((&mover{toMembershipd: true, getenv: getenv}).command(&cobra.Command{
		Use: "in", Short: "Import streams, consumers and users from a running nats-server",
		Example: "  membershipd move in --nats-context prod --config nats.conf --users access.yaml --users-only\n" +
			"  membershipd move in --nats-context prod --dry-run --nkey-file admin.nk\n" +
			"  membershipd move in --nats-server 192.0.2.9 --nats-creds app.creds --stream ORDERS --nkey-file admin.nk",
	}), (&mover{getenv: getenv}).command(&cobra.Command{
		Use: "out", Short: "Export streams, consumers and users to a running nats-server",
		Example: "  membershipd move out --users users.conf --users-only --nkey-file admin.nk\n" +
			"  membershipd move out --nats-context prod --replace --nkey-file admin.nk",
	}))
	return c
}

// command adds the shared help, flags and action to c, and returns c.
func (m *mover) command(c *cobra.Command) *cobra.Command {
	c.Long = c.Short + "." + moveHelp
	c.Args = cobra.NoArgs
	c.RunE = func(c *cobra.Command, _ []string) error { return m.run(c) }
	fl := c.Flags()
	m.flags(c)
	m.plainLogin.flags(fl)
	m.users.flags(fl, m.toMembershipd)
	fl.StringSliceVar(&m.move.Streams, "stream", nil, "move only this `stream`, such as KV_settings; can be repeated")
	fl.StringSliceVar(&m.move.Skip, "skip", nil, "leave this `stream` out; can be repeated")
	fl.BoolVar(&m.move.DryRun, "dry-run", false, "only check the move, and print what would be moved")
	fl.BoolVar(&m.move.Replace, "replace", false, "delete the fenced copies that an earlier move left at the target")
	fl.IntVar(&m.move.Replicas, "replicas", 0, "give every stream this `number` of replicas, 1 to 5")
	fl.BoolVar(&m.move.NoPlacement, "no-placement", false,
		"remove the placement (cluster and tags) from the moved streams")
	fl.Var(spelling.Flag(&m.move.AckWait, time.Second), "ack-wait", "how long to wait for pending acks after the fence")
	fl.BoolVar(&m.undo, "undo", false, "lift the fence of an unfinished move, and delete its copies")
	fl.BoolVar(&m.force, "force", false, "with --undo: lift every fence, without checking the target")
	return c
}

func (m *mover) check() error {
	switch {
	case m.move.Replicas < 0 || m.move.Replicas > 5:
		return fmt.Errorf("--replicas is %d: want 1 to 5", m.move.Replicas)
	case m.move.AckWait < 0:
		return errors.New("--ack-wait is negative")
	case m.move.Streams != nil && len(m.move.Streams) == 0:
		return errors.New("--stream is empty")
	case m.force && !m.undo:
		return errors.New("--force needs --undo")
	case m.undo && (m.move.DryRun || m.users.file != ""):
		return errors.New("--undo cannot be combined with --dry-run or --users")
	}
	return m.users.check(m.toMembershipd)
}

// run connects to the source and, unless --force or --users-only is given, to the destination. Then it executes
// the move. "move in --users-only" also works without any connection, from the configuration file alone.
func (m *mover) run(c *cobra.Command) error {
	if err := m.check(); err != nil {
		return err
	}
	// plain and daemon point to the ends of the move that get the nats-server and the membershipd connection.
	plain, daemon := &m.move.To, &m.move.From
	if m.toMembershipd {
		plain, daemon = daemon, plain
		m.move.Reserved = []string{"unibus.>"} // the daemon's own subjects
	}
	// --undo --force does not check the target, and --users-only writes to a file, so neither needs the destination.
	sourceOnly := m.force || m.users.usersOnly
	if m.toMembershipd || !sourceOnly {
		// dial returns errNoNATS if no server was named, which --users-only tolerates.
		conn, err := m.plainLogin.dial(c.Context(), m.getenv)
		*plain = conn
		if err == nil {
			defer conn.Close()
		} else if configFileOnly := m.users.usersOnly && errors.Is(err, errNoNATS); !configFileOnly {
			return m.reportError(c, err)
		}
	}
	if m.toMembershipd && sourceOnly {
		return m.reportError(c, failed(m.execute(c.Context(), c))) // failed marks an error as not a usage error
	}
	// callFor connects to membershipd, and calls the function with the connection.
	return m.callFor(c, m.getenv, math.MaxInt64 /* no timeout */, func(ctx context.Context, conn *control.Client) error {
		*daemon = conn
		return m.execute(ctx, c)
	})
}

// reportError also prints err as a JSON document if --json is set, as callFor does. It returns err.
func (m *mover) reportError(c *cobra.Command, err error) error {
	if err != nil && m.json {
		return errors.Join(err, printJSON(c.OutOrStdout(), errorDocument(err)))
	}
	return err
}

// moveResult is the --json output of a move.
type moveResult struct {
	*backup.Moved
	Users *movedUsers `json:"users,omitempty"`
}

// execute performs the move or the undo on the established connections, and prints the result.
func (m *mover) execute(ctx context.Context, c *cobra.Command) (err error) {
	if m.undo {
		names, err := m.move.Undo(ctx)
		if err != nil {
			return flattenError(err)
		}
		// The append makes the JSON list [] instead of null.
		return m.print(c, map[string][]string{"unfenced": append([]string{}, names...)},
			fmt.Sprintf("%s publishes at the source again", english.Plural(len(names), "stream accepts", "streams accept")))
	}
	var result moveResult
	var lines []string
	if m.users.file != "" {
		if result.Users, err = m.users.write(ctx, m.move.From, m.move.DryRun); err != nil {
			return err
		}
		lines = result.Users.lines()
	}
	if !m.users.usersOnly {
		began := time.Now()
		m.move.Step = func(stream, what string) {
			c.PrintErrf("%6.1f s  %s\n", time.Since(began).Seconds(), strings.TrimSpace(stream+" "+what))
		}
		moved, err := m.move.Run(withProgress(ctx, c))
		if err != nil {
			return flattenError(err)
		}
		result.Moved = &moved
		lines = append(lines, movedLines(moved)...)
	}
	return m.print(c, result, strings.Join(lines, "\n"))
}

// flattenError formats joined errors as one line, separated by " | ". It deliberately drops the error types:
// hintFor would add hints that assume the error came from membershipd, but it may have come from nats-server.
func flattenError(err error) error {
	return errors.New(strings.NewReplacer(":\n", ": ", "\n", " | ").Replace(err.Error()))
}

func movedLines(m backup.Moved) (lines []string) {
	for _, s := range m.Streams {
		lines = append(lines, fmt.Sprintf("+ stream %s: %s", s.Name, s))
	}
	for _, name := range m.Earlier {
		lines = append(lines, "= stream "+name+": copied by an earlier run")
	}
	for _, note := range m.Notes {
		lines = append(lines, "note: "+note)
	}
	switch {
	case m.DryRun:
		return append(lines,
			fmt.Sprintf("%s can be moved; nothing was changed", english.Plural(len(m.Streams), "stream", "")))
	case m.Pause == 0: // the time from the first fence until the target opened; 0 if nothing was fenced
		return append(lines, "nothing to do: this user's account has no stream left to move")
	}
	return append(lines,
		fmt.Sprintf("moved and verified; publishes were paused for %.1f s; point the clients to the target now",
			m.Pause))
}
