package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/sut/membershipd/backup"
	"github.com/unibus/unibus/sut/membershipd/control"
)

// restoreResult is what a restore prints with --json.
type restoreResult struct {
	applyResult
	Missing   []backup.Missing `json:"missing,omitempty"`     // from the backup
	Unchecked []string         `json:"not_checked,omitempty"` // by a dry run
	Warnings  []string         `json:"warnings,omitempty"`
}

// restore restores the choice, and prints the changes and what is left out.
func (t *target) restore(ctx context.Context, c *cobra.Command, client *control.Client, f *backup.File,
	choice backup.Choice) error {
	result := restoreResult{applyResult: applyResult{Changes: []string{}, DryRun: choice.DryRun}, Missing: f.Missing}
	choice.Unchecked = func(what string) { result.Unchecked = append(result.Unchecked, what) }
	choice.Warn = func(effect string) { result.Warnings = append(result.Warnings, effect) }
	choice.Step = func(stream, what string) { c.PrintErrln("stream", stream, what) }
	deleted, err := f.Restore(withProgress(ctx, c), client, choice, nil, func(change string) {
		result.Changes = append(result.Changes, change)
	})
	note := func(text string) { _, _ = fmt.Fprintln(c.ErrOrStderr(), text) } // only the result counts
	warn := func() {
		for _, effect := range result.Warnings {
			note("warning: " + effect)
		}
	}
	if err != nil {
		if _, ok := errors.AsType[*backup.UnfinishedError](err); ok {
			warn() // a rerun does not repeat the warnings for the streams that are back
		}
		return err
	}
	switch {
	case t.json:
		err = t.print(c, result, "")
	case len(result.Changes) == 0 && len(result.Warnings)+len(deleted) > 0: // the cluster may differ from the file
		err = t.print(c, result, "nothing was restored")
	default:
		err = t.printChanges(c, choice.DryRun, func(done func(string)) error {
			for _, change := range result.Changes {
				done(change)
			}
			return nil
		})
	}
	warn()
	for _, what := range result.Unchecked {
		note("not checked: " + what)
	}
	for _, m := range f.Missing {
		note("NOT RESTORED, because the backup is incomplete: " + m.String())
	}
	if len(deleted) > 0 {
		note("deleted users stay deleted: " + strings.Join(deleted, ", ") + "; --deleted-users restores them")
	}
	return err
}

func newRestore(getenv func(string) string) *cobra.Command {
	var t target
	var choice backup.Choice
	var identity string
	var plain bool
	c := &cobra.Command{
		Use: "restore FILE", Short: "Restore streams, users and permissions from a backup", Args: exactly(1),
		Long: `Restore streams, users and permissions from a backup into a running cluster. Without --stream and
--access, everything in the file is restored.

The file is checked first. Each restored stream is read back before clients can use it, and is kept
from then on. After an error or Ctrl-C, the command lists which streams are restored and which are not.
To continue, even after a kill, run the same command again: it skips the restored streams, which the
directory FILE.restoring records until the restore is complete.

If a stream already exists, nothing is changed, unless --replace names that stream. The existing stream
is then fenced, so that clients cannot change it, is saved next to the backup as replaced-TIME.tar, and
is deleted. If the restore of its replacement fails, the saved stream is put back. That file is
encrypted to the key in --identity-file. If the store is encrypted, you must give that flag or --plain.

A stream that others mirror or source must be restored together with them.

Before anything is deleted, both the backup and the saved stream are test-restored, as by "backup
verify". The command also briefly creates an empty stream of the same kind, to check that the cluster
accepts it. --dry-run test-restores the backup, and lists what it cannot check.

With an incomplete backup, the command restores what the file has and lists what is missing. Streams
and consumers that are missing from the file are left unchanged.

A restore never undoes a revocation. It adds the users, roles, rooms and settings that the cluster
never had, and lists the other differences. What exists stays as it is, and what was deleted stays
deleted. --deleted-users brings deleted users back, with the key, role and rooms that they had when
they were deleted. A user who changed between the backup and the deletion comes back disabled.`,
		Example: "  membershipd restore monday.tar --dry-run --nkey-file admin.nk   # only prints the difference\n" +
			"  membershipd restore monday.tar --stream ORDERS --replace ORDERS --nkey-file admin.nk",
		RunE: func(c *cobra.Command, args []string) error {
			if err := checkNotEmpty(c, "stream", choice.Streams); err != nil {
				return err
			}
			f, err := openBackup(withProgress(c.Context(), c), args[0], identity)
			if err != nil {
				return failed(err)
			}
			defer f.Close() //nolint:errcheck // only read
			if len(choice.Streams) == 0 && !choice.Access {
				choice.Access = f.HasAccess()
				for _, s := range f.Streams {
					choice.Streams = append(choice.Streams, s.Name)
				}
			}
			choice.Replaced = backup.ReplacedPath(args[0], time.Now())
			return t.callFor(c, getenv, math.MaxInt64, func(ctx context.Context, client *control.Client) error {
				if len(choice.Replace) > 0 && identity == "" && !plain {
					if err := refusePlainText(ctx, client, "replaced-TIME.tar", "--identity-file"); err != nil {
						return fmt.Errorf("nothing was changed: %w", err)
					}
				}
				return t.restore(ctx, c, client, f, choice)
			})
		},
	}
	t.flags(c)
	c.Flags().StringSliceVar(&choice.Streams, "stream", nil, "restore this `stream`; can be repeated")
	c.Flags().BoolVar(&choice.Access, "access", false, "add missing users, roles, rooms, members and settings")
	c.Flags().StringSliceVar(&choice.Replace, "replace", nil, "delete this `stream` first, if it exists; can be "+
		"repeated")
	c.Flags().BoolVar(&choice.DeletedUsers, "deleted-users", false,
		"also restore users who were deleted after the backup")
	identityFlag(c, &identity)
	c.Flags().BoolVar(&plain, "plain", false, "save replaced streams in plain text even if the store is encrypted")
	c.Flags().BoolVar(&choice.DryRun, "dry-run", false, "only print what would change")
	return c
}
