package main

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"github.com/unibus/unibus/sut/membershipd/control"
)

// maxAccessFile limits the bytes that are read from a file: a million users.
const maxAccessFile = 128 << 20

// applyResult is the --json output of "apply".
type applyResult struct {
	Changes []string `json:"changes"`
	DryRun  bool     `json:"dry_run"`
}

func newExport(getenv func(string) string) *cobra.Command {
	var t target
	c := &cobra.Command{
		Use: "export", Short: "Print users, roles, rooms and members as one file", Args: cobra.NoArgs,
		Long: `Print users, roles, rooms and members as one file, for "membershipd apply". It contains
no secret. Built-in roles are left out.`,
		Example: "  membershipd export --nkey-file admin.nk > access.yaml",
		RunE: func(c *cobra.Command, _ []string) error {
			return t.callFor(c, getenv, importTimeout, func(ctx context.Context, client *control.Client) error {
				f, err := client.Export(ctx)
				if err != nil {
					return err
				}
				if t.json {
					return printJSON(c.OutOrStdout(), f)
				}
				text, err := f.YAML()
				if err == nil {
					_, err = c.OutOrStdout().Write(text)
				}
				return err
			})
		},
	}
	t.flags(c)
	return c
}

func newApply(getenv func(string) string) *cobra.Command {
	var t target
	var path string
	var dryRun, prune bool
	c := &cobra.Command{
		Use: "apply --file FILE", Short: "Create or update users, roles, rooms and members from a file", Args: cobra.NoArgs,
		Long: `Create or update users, roles, rooms and members from a file. "membershipd export" prints such a
file, which you can keep in git. Applying the same file again changes nothing. Several YAML documents,
separated by "---", count as one file. The file may be UTF-8 or UTF-16. It may have up to 128 MiB,
three million keys, list items and comments, and 600,000 roles, users and rooms.

Every role, user and room in the file is set to match the file exactly, including room members.
Anything that is not in the file is left unchanged, unless --prune deletes it. A user without "sso"
in the file stays bound to the same single sign-on account.

An outdated file cannot undo the response to a leak: a disabled user is enabled only by
"disabled: false", and a key that a rotation has replaced is refused.

All changes are checked before the first is made: if the cluster would refuse one, none is
made. --dry-run makes the same checks, and needs only read permission.`,
		Example: "  membershipd apply -f access.yaml --dry-run --nkey-file admin.nk   # only prints the difference\n" +
			"  membershipd apply -f access.yaml --nkey-file admin.nk",
		RunE: func(c *cobra.Command, _ []string) error {
			if path == "" {
				return fmt.Errorf("--file is required; \"membershipd export\" prints one")
			}
			text, err := readText(c.InOrStdin(), path, maxAccessFile)
			if err != nil {
				return err
			}
			want, err := parseAccessFile(text)
			if err != nil {
				return fmt.Errorf("read %s: %w", path, err)
			}
			if len(want.Roles)+len(want.Users)+len(want.Rooms) == 0 {
				c.PrintErrf("warning: %s has no role, user or room\n", path)
			}
			if prune && !want.HasAdmin() {
				return fmt.Errorf("%s names no administrator, so --prune would delete the existing administrators", path)
			}
			return t.callFor(c, getenv, importTimeout, func(ctx context.Context, client *control.Client) error {
				return t.apply(ctx, c, client, want, dryRun, prune)
			})
		},
	}
	t.flags(c)
	c.Flags().StringVarP(&path, "file", "f", "", "`file` in YAML or JSON; - for standard input")
	c.Flags().BoolVar(&dryRun, "dry-run", false, "check the file and print the changes, without making them")
	c.Flags().BoolVar(&prune, "prune", false, "delete roles, users and rooms that the file does not name")
	return c
}

// parseAccessFile parses a file that a user has written, or refuses it if that would take too much memory.
func parseAccessFile(text []byte) (control.File, error) {
	if err := control.CheckFileSize(text); err != nil {
		return control.File{}, err
	}
	// The largest files need over 1 GiB while they are parsed, and by default garbage could double that.
	defer debug.SetGCPercent(debug.SetGCPercent(20))
	return control.ParseFile(text)
}

func (t *target) apply(ctx context.Context, c *cobra.Command, client *control.Client, want control.File,
	dryRun, prune bool) error {
	err := t.printChanges(c, dryRun, func(done func(string)) error {
		return client.ApplyFile(ctx, want, control.ApplyOptions{DryRun: dryRun, Prune: prune},
			func(s control.Step) { done(s.Text) })
	})
	if err != nil {
		return err
	}
	export, err := client.Export(ctx)
	for _, name := range want.StillDisabled(export) {
		c.PrintErrf("user %s stays disabled; to change that, write \"disabled: false\" or run \"membershipd user enable\"\n",
			name)
	}
	return err
}

// printChanges prints each change once it is made, and their number at the end.
func (t *target) printChanges(c *cobra.Command, dryRun bool, change func(done func(string)) error) error {
	res := applyResult{Changes: []string{}, DryRun: dryRun}
	var failure error
	err := change(func(text string) {
		res.Changes = append(res.Changes, text)
		if !t.json {
			_, err := fmt.Fprintln(c.OutOrStdout(), text)
			failure = errors.Join(failure, err)
		}
	})
	switch {
	case err != nil && len(res.Changes) > 0 && !dryRun:
		return fmt.Errorf("stopped after %s: %w", english.Plural(len(res.Changes), "change", ""), err)
	case err != nil:
		return err
	case failure != nil:
		return failure
	}
	line := english.Plural(len(res.Changes), "change", "")
	switch {
	case len(res.Changes) == 0:
		line = "nothing to do: the cluster already matches the file"
	case dryRun:
		line += "; nothing was written"
	}
	return t.print(c, res, line)
}
