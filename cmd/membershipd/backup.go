package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"time"

	"filippo.io/age"
	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"github.com/unibus/unibus/sut/membershipd/backup"
	"github.com/unibus/unibus/sut/membershipd/control"
)

// backupOptions holds the flags of "backup".
type backupOptions struct {
	streams, keys []string
	all, plain    bool
	keep          int
}

func newBackup(getenv func(string) string) *cobra.Command {
	var t target
	var o backupOptions
	c := &cobra.Command{
		Use: "backup FILE", Short: "Back up streams, users and permissions to a file", Args: exactly(1),
		Long: `Back up all of the running cluster's streams, consumers and access data to a file. Access data is
users, roles, rooms, members and settings. Clients can keep publishing: each stream is saved as it was
when its copy began.

With --stream, the backup is partial: it has only the named streams and the access data. A partial
backup does not replace a backup that has other streams.

The backup is read back before it is renamed into place, replacing any older file. It holds messages
in plain text, unless you encrypt it with --recipient. "age-keygen -o backup.key" creates a key and
prints its recipient. Keep the key on another host, because the backup cannot be restored without it.
If the cluster's store is encrypted, you must give --recipient or --plain.

If a stream or consumer cannot be copied for 30 seconds, the backup continues without it. The file then
lists what is missing, and the exit code is 1. An incomplete backup does not replace an older file, but
is written next to it as NAME.incomplete.tar, and the metrics do not count it. If the disk is full, the
backup stops at once and leaves no file.

With --keep, FILE is a directory. The new backup is named after the current time, and the oldest
backups are deleted; full and partial backups are counted separately. The directory may share its disk
with a node's store, so old backups are deleted early when the disk is nearly full, and the backup fails
rather than use the node's reserve. The newest complete backup is never deleted. The deploy kit's
membershipd-backup.timer runs such a backup every night.`,
		Example: "  membershipd backup monday.tar --nkey-file admin.nk\n" +
			"  membershipd backup orders.tar --stream ORDERS --stream INVOICES --nkey-file admin.nk\n" +
			"  membershipd backup monday.tar.age --recipient age1... --nkey-file admin.nk\n" +
			"  membershipd backup /srv/backups --keep 7 --nkey-file admin.nk\n" +
			"  membershipd backup verify monday.tar",
		RunE: func(c *cobra.Command, args []string) error {
			request, err := o.request(c)
			if err != nil {
				return err
			}
			var incomplete error // apart from other errors, because the result on standard output has it
			err = t.callFor(c, getenv, math.MaxInt64, func(ctx context.Context, client *control.Client) error {
				f, err := o.save(ctx, c, client, args[0], request)
				if err != nil {
					return fmt.Errorf("no backup was written: %w", err)
				}
				if incomplete = f.Incomplete(); !f.Partial && incomplete == nil {
					err = record(ctx, client, f.Created)
				}
				if o.keep > 0 {
					err = errors.Join(err, backup.Prune(args[0], o.keep))
				}
				return errors.Join(t.printBackup(c, f), err)
			})
			if incomplete != nil {
				return failed(errors.Join(incomplete, err))
			}
			return err
		},
	}
	t.flags(c)
	c.Flags().StringSliceVar(&o.streams, "stream", nil, "save only the stream with this `name`; can be repeated")
	c.Flags().BoolVar(&o.all, "all-streams", false, "save all streams, which is the default without --stream")
	c.Flags().StringSliceVar(&o.keys, "recipient", nil,
		"encrypt the backup to this age public `key` (age1...); can be repeated")
	c.Flags().BoolVar(&o.plain, "plain", false, "write plain text even if the cluster's store is encrypted")
	c.Flags().IntVar(&o.keep, "keep", 0, "write into the directory FILE, and keep this `number` of backups there")
	c.AddCommand(newBackupVerify(&t))
	return c
}

// request checks the flags, and returns what to save.
func (o backupOptions) request(c *cobra.Command) (backup.Request, error) {
	if err := errors.Join(checkNotEmpty(c, "stream", o.streams), checkNotEmpty(c, "recipient", o.keys)); err != nil {
		return backup.Request{}, err
	}
	switch {
	case o.all && len(o.streams) > 0:
		return backup.Request{}, errors.New("--all-streams and --stream exclude each other")
	case o.plain && len(o.keys) > 0:
		return backup.Request{}, errors.New("--plain and --recipient exclude each other")
	}
	recipients, err := parseRecipients(o.keys)
	streams := slices.Compact(slices.Sorted(slices.Values(o.streams)))
	return backup.Request{Streams: streams, AllStreams: len(streams) == 0, Recipients: recipients}, err
}

// checkNotEmpty refuses an empty value for a list flag. Such a value usually comes from a shell variable that is not
// set, and must not pass for the absence of the flag.
func checkNotEmpty(c *cobra.Command, flag string, values []string) error {
	if c.Flags().Changed(flag) && (len(values) == 0 || slices.Contains(values, "")) {
		return fmt.Errorf("--%s is empty: give it a value, or leave it out", flag)
	}
	return nil
}

// save writes the backup to path, which is a directory with --keep.
func (o backupOptions) save(ctx context.Context, c *cobra.Command, client *control.Client, path string,
	request backup.Request) (*backup.File, error) {
	if len(request.Recipients) == 0 && !o.plain {
		err := refusePlainText(ctx, client, "the backup", "--recipient (BACKUP_RECIPIENT in the deploy kit)")
		if err != nil {
			return nil, err
		}
	}
	ctx = withProgress(ctx, c)
	if o.keep <= 0 {
		return backup.Save(ctx, client, path, request, nil)
	}
	return backup.SaveRotated(ctx, client, path, request, func(name string) {
		c.PrintErrf("warning: deleted the old backup %s early, because the disk is nearly full\n", name)
	})
}

// refusePlainText fails if the cluster's store is encrypted. flag is how the user can encrypt the named file.
func refusePlainText(ctx context.Context, client *control.Client, file, flag string) error {
	encrypted, err := backup.StoreEncrypted(ctx, client)
	if encrypted {
		return fmt.Errorf("the cluster's store is encrypted, and %s would hold its messages in plain text; encrypt it "+
			"with %s, or give --plain", file, flag)
	}
	return err
}

// record tells the nodes of a backup of all streams. Their metrics show when the last one was made.
func record(ctx context.Context, client *control.Client, created time.Time) error {
	if _, err := client.Put(ctx, control.SettingBackup, created.Format(time.RFC3339), nil); err != nil {
		return fmt.Errorf("the backup is complete, but the metrics of the nodes will not show it: %w", err)
	}
	return nil
}

func parseRecipients(keys []string) ([]age.Recipient, error) {
	if len(keys) == 0 {
		return nil, nil
	}
	//nolint:staticcheck // the suggested replacement refuses the X25519 keys that installed hosts have
	recipients, err := age.ParseRecipients(strings.NewReader(strings.Join(keys, "\n")))
	if err != nil {
		return nil, fmt.Errorf("--recipient: %w", err)
	}
	return recipients, nil
}

// openBackup reads a backup, which may be encrypted to a key in identityFile.
func openBackup(ctx context.Context, path, identityFile string) (*backup.File, error) {
	if identityFile == "" {
		return backup.Open(ctx, path)
	}
	f, err := os.Open(identityFile)
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // only read
	identities, err := age.ParseIdentities(f)
	if err != nil {
		return nil, fmt.Errorf("--identity-file %s: %w", identityFile, err)
	}
	return backup.Open(ctx, path, identities...)
}

func identityFlag(c *cobra.Command, file *string) {
	c.Flags().StringVar(file, "identity-file", "", "`file` with the age key that decrypts the backup")
}

func newBackupVerify(t *target) *cobra.Command {
	var identity string
	c := &cobra.Command{
		Use: "verify FILE", Short: "Check that a backup can be restored", Args: exactly(1),
		Long: `Check that a backup can be restored: compare all digests, and restore every stream into a temporary
server. This needs no cluster. Streams are restored 16 MB at a time, in TMPDIR, so a large backup
needs no more memory than a small one.

Messages that have expired since the backup are counted, but are not an error. An incomplete backup is
an error, although its content can be restored.`,
		Example: "  membershipd backup verify monday.tar",
		RunE: func(c *cobra.Command, args []string) error {
			ctx := withProgress(c.Context(), c)
			f, err := openBackup(ctx, args[0], identity)
			if err == nil {
				err = f.Try(ctx, nil)
			}
			if err != nil {
				return failed(err)
			}
			return failed(errors.Join(t.printBackup(c, f), f.Incomplete()))
		},
	}
	identityFlag(c, &identity)
	return c
}

// printBackup prints what a backup contains, and closes it.
func (t *target) printBackup(c *cobra.Command, f *backup.File) error {
	defer f.Close() //nolint:errcheck // only read
	var lines []string
	for _, s := range f.Streams {
		lines = append(lines, fmt.Sprintf("stream %s: %s", s.Name, s))
	}
	if f.HasAccess() {
		lines = append(lines, fmt.Sprintf("access: %s, %s, %s, %s", english.Plural(len(f.Access.Users), "user", ""),
			english.Plural(len(f.Access.Roles), "role", ""), english.Plural(len(f.Access.Rooms), "room", ""),
			english.Plural(len(f.Settings), "setting", "")))
	}
	verdict := "complete and readable"
	switch {
	case f.Partial:
		verdict = "PARTIAL (only the streams named with --stream) and readable"
	case len(f.Streams) == 0: // earlier releases saved no streams by default, and did not record that
		verdict = "readable, with no streams"
	}
	for _, m := range f.Missing {
		lines, verdict = append(lines, "NOT SAVED: "+m.String()), "INCOMPLETE; the rest is readable"
	}
	lines = append(lines, verdict+", made "+f.Created.Format(time.RFC3339))
	return t.print(c, struct {
		*backup.File
		Complete bool `json:"complete"`
	}{f, len(f.Missing) == 0}, strings.Join(lines, "\n"))
}

// withProgress reports long passes over the data on standard error.
func withProgress(ctx context.Context, c *cobra.Command) context.Context {
	told := time.Now()
	return backup.WithStatus(ctx, func(s backup.Status) {
		if time.Since(told) < importEvery || s.Elapsed < time.Second || s.Done == 0 {
			return
		}
		told = time.Now()
		percent, estimate := 100*s.Done/s.Total, ""
		if percent > 0 { // the first bytes are too few for an estimate
			estimate = fmt.Sprintf(", about %s left", max(s.Left().Round(time.Second), time.Second))
		}
		c.PrintErrf("%s: %d of %d MB (%d %%)%s\n", strings.TrimSpace(s.Pass+" "+s.Stream), s.Done>>20, s.Total>>20,
			percent, estimate)
	})
}
