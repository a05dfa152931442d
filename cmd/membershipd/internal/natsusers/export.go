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

// Export returns the setting "users" for a configuration of nats-server, and what it lacks. With
// sharedInbox, clients need no inbox prefix, but can read each other's replies.
func Export(f control.File, sharedInbox bool) ([]byte, []string, error) {
	x, err := f.Index()
	if err != nil {
		return nil, nil, err
	}
	n := notes{"nats-server has no limits for a role, and does not check reply subjects, headers, " +
		"or where consumers deliver"}
	if !sharedInbox {
		n.add("all clients but administrators need the inbox prefix %s; see --shared-inbox", access.InboxByName("NAME"))
	}
	var out bytes.Buffer
	for _, name := range slices.Sorted(maps.Keys(f.Users)) {
		u := f.Users[name]
		login, err := x.Login(u.Key)
		switch {
		case err != nil:
			n.add("user %v; it is left out", err)
		case !u.Expires.IsZero():
			n.add("user %s: is left out, because it would never expire", name)
		case !u.SSO.IsZero() || login.Site:
			n.add("user %s: is left out, because it needs single sign-on or is another site", name)
		case login.Admin:
			fmt.Fprintf(&out, "  # %s\n  {nkey: %s}\n", name, u.Key)
		default:
			fmt.Fprintf(&out, "  # %s\n  {nkey: %s, permissions: {\n%s  }}\n", name, u.Key,
				n.permissions(name, login.Permissions, sharedInbox))
		}
	}
	if out.Len() == 0 {
		return nil, nil, fmt.Errorf("none of the %d users can be carried over, and nats-server without users lets "+
			"everybody in", len(f.Users))
	}
	return fmt.Appendf(nil, "# Include this file in an account, or in \"authorization\".\nusers: [\n%s]\n", &out), n, nil
}

func (n *notes) permissions(name string, p access.Permissions, sharedInbox bool) string {
	publish := slices.DeleteFunc(p.PublishAllow, func(s string) bool { return access.Covers(access.ControlAPI, s) })
	if len(p.SubscribeDeny) > 0 && slices.ContainsFunc(publish, readsStream) {
		n.add("user %s: may not read or purge streams, because nats-server would not apply its deny list to them", name)
		publish = slices.DeleteFunc(publish, readsStream)
	}
	if p.ListStreams {
		n.add("user %s: may list only the names of streams, and sees all: nats-server cannot filter a list", name)
	}
	if sharedInbox {
		p.SubscribeAllow = append(p.SubscribeAllow, access.InboxPrefix+".>")
	}
	text := fmt.Sprintf("    publish: {allow: %s, deny: %s}\n    subscribe: {allow: %s, deny: %s}\n", list(publish),
		list(p.PublishDeny), list(p.SubscribeAllow), list(p.SubscribeDeny))
	if p.Respond {
		text += "    allow_responses: true\n"
	}
	return text
}

func readsStream(subject string) bool {
	return covers([]string{"$JS.API.DIRECT.>", "$JS.API.*.MSG.>", "$JS.API.CONSUMER.CREATE.>",
		"$JS.API.CONSUMER.DURABLE.>", "$JS.API.STREAM.PURGE.*"}, subject)
}

// list quotes subjects. They are printable ASCII, which Go and nats-server escape alike.
func list(subjects []string) string {
	var quoted []string
	for _, s := range subjects {
		quoted = append(quoted, strconv.Quote(s))
	}
	return "[" + strings.Join(quoted, ", ") + "]"
}
