package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/membershipd"
	"github.com/unibus/unibus/sut/membershipd/control"
)

// Values of "user add --store".
const (
	storeKV   = membershipd.StoreKV
	storeSeed = "seed"
)

// newGroup returns a command that only holds others. t is nil if they do not connect to a cluster.
func newGroup(use, short, long string, t *target, subs ...*cobra.Command) *cobra.Command {
	var names []string
	for _, s := range subs {
		names = append(names, s.Name())
	}
	c := &cobra.Command{
		Use: use, Short: short, Long: long, Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			return fmt.Errorf("a command is missing: use one of %s; see membershipd %s --help", strings.Join(names, ", "),
				use)
		},
	}
	if t != nil {
		t.flags(c)
	}
	c.AddCommand(subs...)
	return c
}

func newUser(getenv func(string) string) *cobra.Command {
	t := &target{}
	return newGroup("user", "Add, show and change users",
		`Add, show and change users. A user has a name, a public nkey and a role. The seed
of the key never leaves its owner.

Any node accepts these commands. A successful change is on disk on a majority of
the nodes, and the output names the nodes that have applied it.

The commands require a user with the role "admin", or a key with "admin" in the
static keys file. Every change is audited.`, t,
		newUserAdd(t, getenv), newUserImport(t, getenv), newUserList(t, getenv), newUserShow(t, getenv),
		newUserChange(t, getenv, "disable", "Disable a user, and keep the user's record", "is disabled",
			(*control.Client).DisableUser),
		newUserChange(t, getenv, "enable", "Enable a disabled user", "is enabled", (*control.Client).EnableUser),
		newUserChange(t, getenv, "delete", "Delete a user and its room memberships; the name can then be reused",
			"is deleted", (*control.Client).DeleteUser),
		newUserRotate(t, getenv), newUserSetRole(t, getenv), newUserSetExpiry(t, getenv),
		newUserBind(t, getenv), newUserUnbind(t, getenv))
}

func newUserAdd(t *target, getenv func(string) string) *cobra.Command {
	var req control.UserAddRequest
	var store, seedFile, expires string
	c := &cobra.Command{
		Use: "add NAME --nkey PUBLIC-KEY --role ROLE", Short: "Add a user", Args: exactly(1),
		Long: `Add a user. Rerunning the command with the same name and key succeeds and
changes nothing. The same name with another key is refused (use "user rotate").

--store kv adds the user to the running cluster, which needs a quorum.
--store seed uses no cluster: it writes the user to a file, which "membershipd
serve --seed-file" imports once, when the cluster first forms. This is how the
first administrator gets in.`,
		Example: "  membershipd key new alice.nk                                    # prints the public key\n" +
			"  membershipd user add root-admin --store seed --seed-file first-admins.json --nkey UABC... --role " +
			"admin\n" +
			"  membershipd user add alice --nkey UABC... --role member --nkey-file admin.nk --ca ca.crt --server " +
			"tls://192.0.2.1:4222,tls://192.0.2.2:4222",
		RunE: func(c *cobra.Command, args []string) error {
			req.Name = args[0]
			if req.Key == "" || req.Role == "" {
				return fmt.Errorf("--nkey and --role are required: the user's public key (from \"membershipd key " +
					"new\") and its role")
			}
			var err error
			if req.Expires, err = parseExpiry(expires, time.Now()); err != nil {
				return err
			}
			switch store {
			case storeKV:
				if seedFile != "" {
					return fmt.Errorf("--seed-file is for --store seed only")
				}
				return t.call(c, getenv, func(ctx context.Context, client *control.Client) error {
					ch, err := client.AddUser(ctx, req)
					if err != nil {
						return err
					}
					if ch.Differs != "" {
						return fmt.Errorf("user %s exists already, but is different (%s); see \"membershipd user "+
							"enable\" and \"user set-role\"", req.Name, ch.Differs)
					}
					return t.printChange(c, ch, "user "+req.Name+" is added")
				})
			case storeSeed:
				if expires != "" {
					return fmt.Errorf("--expires is for --store kv only: the first administrators cannot expire")
				}
				return t.addToSeed(c, seedFile, req)
			}
			return fmt.Errorf("--store %q: want %s or %s", store, storeKV, storeSeed)
		},
	}
	c.Flags().StringVar(&req.Key, "nkey", "", "the user's public `key` (U...)")
	c.Flags().StringVar(&req.Role, "role", "", "the user's `role`: admin, member, monitor, service, site, or one of "+
		"\"role list\"")
	c.Flags().StringVar(&expires, "expires", "", "`when` the user's access expires: a date such as 2027-01-31 (UTC), a "+
		"time, or a duration from now such as 90d or 12h")
	c.Flags().StringVar(&store, "store", storeKV, "kv adds the user to the running cluster; seed writes a file for "+
		"the first start of a cluster")
	c.Flags().StringVar(&seedFile, "seed-file", "", "`file` that --store seed adds the user to")
	return c
}

func newUserList(t *target, getenv func(string) string) *cobra.Command {
	var prefix string
	c := &cobra.Command{
		Use: "list", Short: "List all users", Args: cobra.NoArgs,
		Example: "  membershipd user list --nkey-file admin.nk\n  membershipd user list --prefix svc- --json " +
			"--nkey-file admin.nk",
		RunE: func(c *cobra.Command, _ []string) error {
			return t.callFor(c, getenv, listTimeout, func(ctx context.Context, client *control.Client) error {
				users, err := listUsers(ctx, client, prefix)
				if err != nil {
					return err
				}
				var rows []string
				for _, u := range users {
					rows = append(rows, fmt.Sprintf("%s\t%s\t%s\t%s\t%s", u.Name, u.Role, userState(u),
						u.Created.Format(time.DateTime), u.Key))
				}
				return t.printTable(c, users, "NAME\tROLE\tSTATE\tCREATED\tNKEY", rows)
			})
		},
	}
	c.Flags().StringVar(&prefix, "prefix", "", "list only users whose name has this `prefix`")
	return c
}

func listUsers(ctx context.Context, client *control.Client, prefix string) ([]control.User, error) {
	all := []control.User{}
	for page := (control.PageRequest{Prefix: prefix}); ; {
		resp, err := client.UsersPage(ctx, page)
		if err != nil {
			return nil, err
		}
		all = append(all, resp.Users...)
		if resp.Next == "" {
			return all, nil
		}
		page.After = resp.Next
	}
}

func userState(u control.User) string {
	switch {
	case u.Quarantined != "":
		return "quarantined"
	case u.Disabled:
		return "disabled"
	case u.Expired(time.Now()):
		return "expired " + u.Expires.Format(time.DateTime)
	case !u.Expires.IsZero():
		return "until " + u.Expires.Format(time.DateTime)
	}
	return "enabled"
}

const never = "never" // as an expiry

// parseExpiry returns the zero time for "" and "never".
func parseExpiry(s string, now time.Time) (time.Time, error) {
	if s == "" || s == never {
		return time.Time{}, nil
	}
	at, err := spelling.ParseTime(s)
	if err != nil {
		var in time.Duration
		in, err = spelling.ParseDuration(s)
		at = now.UTC().Truncate(time.Second).Add(in)
	}
	switch {
	case errors.Is(err, spelling.ErrRange):
		return at, err
	case err != nil:
		return at, fmt.Errorf("%q is neither a time nor a duration: want 2027-01-31, 2027-01-31T12:00:00Z, 90d or 12h", s)
	case !at.After(now):
		return at, fmt.Errorf("%q is in the past: to end a user's access now, use \"user disable\"", s)
	}
	return at, nil
}

func newUserShow(t *target, getenv func(string) string) *cobra.Command {
	return &cobra.Command{
		Use: "show NAME", Short: "Show a user and its rooms", Args: exactly(1),
		Example: "  membershipd user show alice --nkey-file admin.nk",
		RunE: func(c *cobra.Command, args []string) error {
			return t.call(c, getenv, func(ctx context.Context, client *control.Client) error {
				u, err := client.User(ctx, args[0])
				if err != nil {
					return err
				}
				rows := []string{
					"name\t" + u.Name, "nkey\t" + u.Key, "role\t" + u.Role, "state\t" + userState(u),
					"created\t" + u.Created.Format(time.DateTime), fmt.Sprintf("revision\t%d", u.Revision),
				}
				if !u.SSO.IsZero() {
					rows = append(rows, "sso issuer\t"+u.SSO.Issuer, "sso sub\t"+u.SSO.Subject)
				}
				if u.Quarantined != "" {
					rows = append(rows, "quarantined\t"+u.Quarantined)
				}
				return t.printTable(c, u, "", append(rows, levels("room", u.Rooms)...))
			})
		},
	}
}

// levels returns a row for each member of a room, or for each room of a user.
func levels(word string, all map[string]string) []string {
	var rows []string
	for _, name := range slices.Sorted(maps.Keys(all)) {
		rows = append(rows, fmt.Sprintf("%s\t%s (%s)", word, name, all[name]))
	}
	return rows
}

func newUserChange(t *target, getenv func(string) string, verb, short, done string,
	do func(*control.Client, context.Context, string) (control.Change, error)) *cobra.Command {
	return &cobra.Command{
		Use: verb + " NAME", Short: short, Args: exactly(1),
		Example: "  membershipd user " + verb + " alice --nkey-file admin.nk",
		RunE: func(c *cobra.Command, args []string) error {
			return t.call(c, getenv, func(ctx context.Context, client *control.Client) error {
				ch, err := do(client, ctx, args[0])
				if err != nil {
					return err
				}
				return t.printChange(c, ch, "user "+args[0]+" "+done)
			})
		},
	}
}

func newUserRotate(t *target, getenv func(string) string) *cobra.Command {
	var key string
	c := &cobra.Command{
		Use: "rotate NAME --nkey PUBLIC-KEY", Short: "Replace a user's key; the old key stops working",
		Args: exactly(1),
		Example: "  membershipd key new alice-2.nk\n  membershipd user rotate alice --nkey UDEF... --nkey-file " +
			"admin.nk",
		RunE: func(c *cobra.Command, args []string) error {
			if key == "" {
				return fmt.Errorf("--nkey is required: the new public key")
			}
			return t.call(c, getenv, func(ctx context.Context, client *control.Client) error {
				ch, err := client.RotateUser(ctx, args[0], key)
				if err != nil {
					return err
				}
				return t.printChange(c, ch, "user "+args[0]+" has the new key")
			})
		},
	}
	c.Flags().StringVar(&key, "nkey", "", "the new public `key` (U...)")
	return c
}

func newUserSetExpiry(t *target, getenv func(string) string) *cobra.Command {
	return &cobra.Command{
		Use: "set-expiry NAME WHEN", Short: "Set when a user's access expires", Args: exactly(2),
		Long: `Set when a user's access expires: a day (UTC), a time, a duration from now, or "never". The user's
connections end within seconds of that time.`,
		Example: "  membershipd user set-expiry alice 2027-01-31 --nkey-file admin.nk\n" +
			"  membershipd user set-expiry alice 90d --nkey-file admin.nk\n" +
			"  membershipd user set-expiry alice never --nkey-file admin.nk",
		RunE: func(c *cobra.Command, args []string) error {
			at, err := parseExpiry(args[1], time.Now())
			if err != nil {
				return err
			}
			until := never
			if !at.IsZero() {
				until = at.UTC().Format(time.DateTime)
			}
			return t.call(c, getenv, func(ctx context.Context, client *control.Client) error {
				ch, err := client.SetUserExpiry(ctx, args[0], at)
				if err != nil {
					return err
				}
				return t.printChange(c, ch, "user "+args[0]+" expires: "+until)
			})
		},
	}
}

func newUserSetRole(t *target, getenv func(string) string) *cobra.Command {
	return &cobra.Command{
		Use: "set-role NAME ROLE", Short: "Change a user's role", Args: exactly(2),
		Example: "  membershipd user set-role alice service --nkey-file admin.nk",
		RunE: func(c *cobra.Command, args []string) error {
			return t.call(c, getenv, func(ctx context.Context, client *control.Client) error {
				ch, err := client.SetUserRole(ctx, args[0], args[1])
				if err != nil {
					return err
				}
				return t.printChange(c, ch, "user "+args[0]+" has the role "+args[1])
			})
		},
	}
}
