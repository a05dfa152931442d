package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"github.com/unibus/unibus/sut/membershipd"
	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
)

// maxRoleFile limits the bytes that are read from a file. The cluster accepts less.
const maxRoleFile = 1 << 20

func newRole(getenv func(string) string) *cobra.Command {
	t := &target{}
	return newGroup("role", "Define what users may do",
		`Define what users may do. A role lists subjects; whatever it does not allow is denied. A change
applies at once, also to open connections. The roles admin, member, monitor, service and
site are built in.`, t,
		newRolePut(t, getenv), newRoleList(t, getenv), newRoleShow(t, getenv), newRoleDelete(t, getenv))
}

// roleFlags holds the parts of a role that have flags.
type roleFlags struct {
	file             string
	role             access.Role
	streams, buckets []string
	objectStores     []string
	pending, payload string
	expect           int64
}

func newRolePut(t *target, getenv func(string) string) *cobra.Command {
	var f roleFlags
	c := &cobra.Command{
		Use: "put NAME", Short: "Create or replace a role", Args: exactly(1),
		Long: `Create a role, or replace it completely. The role comes from flags, or from a JSON file in the format
of "role show --json". A subject cannot begin with a wildcard.

Access is granted to a whole bucket or object store, not to single keys or objects. Only administrators
can create, update and delete streams, buckets and object stores.`,
		Example: "  membershipd role put trader --publish 'orders.>' --subscribe 'prices.>' --deny orders.admin --bucket " +
			"limits=read --stream ORDERS=consume --nkey-file admin.nk\n" +
			"  membershipd role put shop --service shop --subscribe 'shop.>' --object-store images=write --stream " +
			"ORDERS=consume --consumer ORDERS/shop --list-streams --nkey-file admin.nk\n" +
			"  membershipd role put trader --file trader.json --expect 7 --nkey-file admin.nk   # only if it has revision 7",
		RunE: func(c *cobra.Command, args []string) error {
			req, err := f.request(c, args[0])
			if err != nil {
				return err
			}
			return t.call(c, getenv, func(ctx context.Context, client *control.Client) error {
				ch, err := client.PutRole(ctx, req)
				if err != nil {
					return err
				}
				return t.printChange(c, ch, "role "+args[0]+" is stored")
			})
		},
	}
	addRoleFlags(c, &f)
	return c
}

func addRoleFlags(c *cobra.Command, f *roleFlags) {
	fl := c.Flags()
	fl.StringVar(&f.file, "file", "", "`file` with the role as JSON, instead of the flags below; - for standard input")
	fl.StringSliceVar(&f.role.Publish, "publish", nil, "`subjects` that users may publish to")
	fl.StringSliceVar(&f.role.Subscribe, "subscribe", nil, "`subjects` that users may subscribe to")
	fl.StringSliceVar(&f.role.Deny, "deny", nil, "`subjects` that are always denied, even when read from a stream")
	fl.BoolVar(&f.role.Respond, "respond", false, "allow replies to received requests")
	fl.StringSliceVar(&f.streams, "stream", nil,
		"`STREAM=consume` to fetch from existing consumers, STREAM=read to read the stream in any way, STREAM=manage to "+
			"also purge it, delete messages and pause any consumer")
	fl.StringSliceVar(&f.buckets, "bucket", nil, "`BUCKET=read`, BUCKET=write, or BUCKET=manage to also compact it")
	fl.StringSliceVar(&f.objectStores, "object-store", nil, "`STORE=read`, or STORE=write to put and delete objects")
	fl.StringSliceVar(&f.role.Consumers, "consumer", nil,
		"consumers that users may pause, resume, reset and unpin, as `STREAM/NAME` or STREAM/*; needs --stream")
	fl.BoolVar(&f.role.ListStreams, "list-streams", false, "allow listing the role's streams, buckets and object stores")
	fl.StringSliceVar(&f.role.Services, "service", nil,
		"`names` of micro services that users may run, or *; implies --respond, and endpoints need --subscribe")
	fl.BoolVar(&f.role.Discover, "discover", false,
		"allow listing all micro services, with their endpoints and statistics")
	fl.StringVar(&f.role.Control, "control", "", "set to `read` to let users see users, roles, rooms and settings")
	fl.StringVar(&f.role.Description, "description", "", "`text` that describes the role")
	fl.IntVar(&f.role.Limits.Connections, "max-connections", 0,
		"maximum `number` of connections per user on each node (default 10000)")
	fl.IntVar(&f.role.Limits.Subscriptions, "max-subscriptions", 0,
		"maximum `number` of subscriptions per connection (default 1000000)")
	fl.StringVar(&f.pending, "max-pending", "",
		"maximum `size` of the data buffered for a slow client before it is disconnected, with K or M (default 64M)")
	fl.StringVar(&f.payload, "max-payload", "",
		"maximum `size` of a published message, with K or M (default and upper limit: the node's max_payload, 1M)")
	fl.Int64Var(&f.expect, "expect", 0,
		"write only if the role is at this `revision`; 0 to write only if it does not exist")
}

// request builds the request from the file or from the flags, but not from both.
func (f *roleFlags) request(c *cobra.Command, name string) (control.RolePutRequest, error) {
	var req control.RolePutRequest
	if f.expect < 0 {
		return req, fmt.Errorf("--expect %d: want 0 or a revision", f.expect)
	}
	if c.Flags().Changed("expect") {
		rev := uint64(f.expect)
		req.Expect = &rev
	}
	var err error
	if f.file == "" {
		req.Role, err = f.fromFlags()
	} else {
		for _, flag := range []string{"publish", "subscribe", "deny", "respond", "stream", "bucket", "control", "description",
			"max-connections", "max-subscriptions", "max-pending", "max-payload",
			"object-store", "consumer", "list-streams", "service", "discover"} {
			if c.Flags().Changed(flag) {
				return req, fmt.Errorf("--%s and --file exclude each other", flag)
			}
		}
		req.Role, err = readRole(f.file, c.InOrStdin())
	}
	if err != nil {
		return req, err
	}
	if req.Name != "" && req.Name != name {
		return req, fmt.Errorf("the file describes the role %q, but the command names %q", req.Name, name)
	}
	req.Name = name
	return req, nil
}

func (f *roleFlags) fromFlags() (access.Role, error) {
	r := f.role
	var err error
	if f.pending != "" {
		if r.Limits.Pending, err = membershipd.ParseBytes(f.pending); err != nil {
			return r, fmt.Errorf("--max-pending: %w", err)
		}
	}
	if f.payload != "" {
		n, err := membershipd.ParseBytes(f.payload)
		if err != nil {
			return r, fmt.Errorf("--max-payload: %w", err)
		}
		r.Limits.Payload = int(n)
	}
	err = errors.Join(
		parseGrants(&r.Streams, "stream", f.streams, "STREAM=consume, STREAM=read or STREAM=manage"),
		parseGrants(&r.Buckets, "bucket", f.buckets, "BUCKET=read, BUCKET=write or BUCKET=manage"),
		parseGrants(&r.ObjectStores, "object-store", f.objectStores, "STORE=read or STORE=write"))
	return r, err
}

func parseGrants[G access.StreamGrant | access.BucketGrant](into *[]G, flag string, args []string, want string) error {
	for _, s := range args {
		name, what, ok := strings.Cut(s, "=")
		if !ok {
			return fmt.Errorf("--%s %q: want %s", flag, s, want)
		}
		*into = append(*into, G{Name: name, Access: what})
	}
	return nil
}

// readRole accepts the output of "role show --json", and ignores what only the cluster knows.
func readRole(path string, stdin io.Reader) (access.Role, error) {
	b, err := readText(stdin, path, maxRoleFile)
	if err != nil {
		return access.Role{}, failed(fmt.Errorf("read the role: %w", err))
	}
	var r control.Role
	if err := access.Decode(b, &r); err != nil {
		return access.Role{}, fmt.Errorf("--file %s is not the JSON of a role: %w", path, err)
	}
	return r.Role, nil
}

func newRoleList(t *target, getenv func(string) string) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List all roles, built-in ones first", Args: cobra.NoArgs,
		Example: "  membershipd role list --nkey-file admin.nk",
		RunE: func(c *cobra.Command, _ []string) error {
			return t.callFor(c, getenv, listTimeout, func(ctx context.Context, client *control.Client) error {
				roles, err := client.Roles(ctx)
				if err != nil {
					return err
				}
				var rows []string
				for _, r := range roles {
					rows = append(rows, fmt.Sprintf("%s\t%d\t%d\t%s", r.Name, r.Users, r.Revision, r.Description))
				}
				return t.printTable(c, notNil(roles), "NAME\tUSERS\tREVISION\tDESCRIPTION", rows)
			})
		},
	}
}

func newRoleShow(t *target, getenv func(string) string) *cobra.Command {
	return &cobra.Command{
		Use: "show NAME", Short: "Show a role", Args: exactly(1),
		Example: "  membershipd role show trader --nkey-file admin.nk\n" +
			"  membershipd role show trader --json --nkey-file admin.nk > trader.json",
		RunE: func(c *cobra.Command, args []string) error {
			return t.call(c, getenv, func(ctx context.Context, client *control.Client) error {
				r, err := client.Role(ctx, args[0])
				if err != nil {
					return err
				}
				return t.printTable(c, r, "", roleRows(r))
			})
		},
	}
}

func roleRows(r control.Role) []string {
	rows := []string{"name\t" + r.Name, fmt.Sprintf("users\t%d", r.Users), fmt.Sprintf("revision\t%d", r.Revision)}
	if r.Builtin {
		rows = append(rows, "built in\tyes")
	}
	if r.Description != "" {
		rows = append(rows, "description\t"+r.Description)
	}
	for _, list := range []struct {
		word     string
		subjects []string
	}{{"publish", r.Publish}, {"subscribe", r.Subscribe}, {"deny", r.Deny}, {"consumer", r.Consumers},
		{"service", r.Services}} {
		for _, s := range list.subjects {
			rows = append(rows, list.word+"\t"+s)
		}
	}
	for _, g := range r.Streams {
		rows = append(rows, "stream\t"+g.Name+" ("+g.Access+")")
	}
	for _, g := range r.Buckets {
		rows = append(rows, "bucket\t"+g.Name+" ("+g.Access+")")
	}
	for _, g := range r.ObjectStores {
		rows = append(rows, "object store\t"+g.Name+" ("+g.Access+")")
	}
	if r.ListStreams {
		rows = append(rows, "list streams\tyes")
	}
	if r.Discover {
		rows = append(rows, "discover\tyes")
	}
	if r.Respond || len(r.Services) > 0 {
		rows = append(rows, "respond\tyes")
	}
	if r.Control != access.ControlNone {
		rows = append(rows, "control\t"+r.Control)
	}
	l := r.Limits.OrDefaults()
	return append(rows,
		fmt.Sprintf("limits\t%s per node, %s each, %d KiB pending, %d KiB payload, unless a node's --config changes them",
			english.Plural(l.Connections, "connection", ""), english.Plural(l.Subscriptions, "subscription", ""), l.Pending>>10,
			l.Payload>>10))
}

func newRoleDelete(t *target, getenv func(string) string) *cobra.Command {
	return &cobra.Command{
		Use: "delete NAME", Short: "Delete a role that no user has", Args: exactly(1),
		Example: "  membershipd role delete trader --nkey-file admin.nk",
		RunE: func(c *cobra.Command, args []string) error {
			return t.call(c, getenv, func(ctx context.Context, client *control.Client) error {
				ch, err := client.DeleteRole(ctx, args[0])
				if err != nil {
					return err
				}
				return t.printChange(c, ch, "role "+args[0]+" is deleted")
			})
		},
	}
}

// notNil makes an empty list [] instead of null in JSON.
func notNil[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}
