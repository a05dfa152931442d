package natsusers

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
)

// This file converts membershipd's users and roles to nats-server's configuration format, for an operator who moves
// from the daemon to plain nats-server. Where nats-server cannot enforce a restriction, the user loses the right or is
// left out, or else a note warns the operator.

// Export returns a "users" block for a nats-server configuration, and notes on what was not carried over. With
// sharedInbox, clients need no inbox prefix, but can read each other's replies.
func Export(f control.File, sharedInbox bool) ([]byte, []string, error) {
	index, err := f.Index()
	if err != nil {
		return nil, nil, err
	}
	caveats := notes{"nats-server has no per-role limits, and does not check reply subjects, headers, " +
		"or where consumers deliver"}
	if !sharedInbox {
		caveats.add("all clients but administrators need the inbox prefix %s; see --shared-inbox",
			access.InboxByName("NAME"))
	}
	var out bytes.Buffer
	for _, name := range slices.Sorted(maps.Keys(f.Users)) {
		user := f.Users[name]
		login, err := index.Login(user.Key)
		switch {
		case err != nil:
			caveats.add("user %v; it is left out", err)
		case !user.Expires.IsZero(): // a user in nats-server's configuration has no expiry time
			caveats.add("user %s: is left out, because it would never expire", name)
		case !user.SSO.IsZero() || login.Site:
			caveats.add("user %s: is left out, because it needs single sign-on or is another site", name)
		case login.Admin: // a user without a permissions block may do everything
			fmt.Fprintf(&out, "  # %s\n  {nkey: %s}\n", name, user.Key)
		default:
			fmt.Fprintf(&out, "  # %s\n  {nkey: %s, permissions: {\n%s  }}\n", name, user.Key,
				caveats.permissions(name, login.Permissions, sharedInbox))
		}
	}
	if out.Len() == 0 {
		return nil, nil, fmt.Errorf("no user can be carried over (the cluster has %d), "+
			"and nats-server without users accepts any client", len(f.Users))
	}
	return fmt.Appendf(nil, "# Include this file in an account, or in \"authorization\".\nusers: [\n%s]\n", &out),
		caveats, nil
}

// permissions returns the body of the named user's "permissions" block, and adds notes on what differs.
func (n *notes) permissions(name string, p access.Permissions, sharedInbox bool) string {
	// Only membershipd serves the control API, so the permissions for it mean nothing to nats-server.
	publish := slices.DeleteFunc(p.PublishAllow, func(s string) bool { return access.Covers(access.ControlAPI, s) })
	// Stored messages arrive on a reply or deliver subject, so a deny list of their original subjects would not stop
	// them.
	if len(p.SubscribeDeny) > 0 && slices.ContainsFunc(publish, readsStream) {
		n.add("user %s: may not read or purge streams, because nats-server would not apply its deny list to them", name)
		publish = slices.DeleteFunc(publish, readsStream)
	}
	if p.ListStreams {
		n.add("user %s: may list only stream names, and sees the names of all streams, "+
			"because nats-server cannot filter the list", name)
	}
	if sharedInbox {
		p.SubscribeAllow = append(p.SubscribeAllow, access.InboxPrefix+".>")
	}
	text := fmt.Sprintf("    publish: {allow: %s, deny: %s}\n    subscribe: {allow: %s, deny: %s}\n", quoteList(publish),
		quoteList(p.PublishDeny), quoteList(p.SubscribeAllow), quoteList(p.SubscribeDeny))
	if p.Respond {
		text += "    allow_responses: true\n"
	}
	return text
}

// readsStream reports whether publishing to subject lets a user read or purge a stream's messages.
func readsStream(subject string) bool {
	return covers([]string{"$JS.API.DIRECT.>", "$JS.API.*.MSG.>", "$JS.API.CONSUMER.CREATE.>",
		"$JS.API.CONSUMER.DURABLE.>", "$JS.API.STREAM.PURGE.*"}, subject)
}

// quoteList formats subjects as a configuration array. Subjects are printable ASCII, which Go and nats-server
// escape in the same way.
func quoteList(subjects []string) string {
	var quoted []string
	for _, s := range subjects {
		quoted = append(quoted, strconv.Quote(s))
	}
	return "[" + strings.Join(quoted, ", ") + "]"
}
