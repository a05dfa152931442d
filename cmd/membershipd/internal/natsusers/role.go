package natsusers

import (
	"cmp"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
)

// rule is the permission of nats-server to publish, or to subscribe.
type rule struct{ allow, deny []string }

func rulesOf(p *server.Permissions) (publish, subscribe rule) {
	p = cmp.Or(p, &server.Permissions{})
	return ruleOf(p.Publish, p.Response == nil), ruleOf(p.Subscribe, true) // allow_responses ends the default
}

func ruleOf(p *server.SubjectPermission, allByDefault bool) (r rule) {
	p = cmp.Or(p, &server.SubjectPermission{})
	if r.allow = p.Allow; p.Allow == nil && allByDefault {
		r.allow = []string{">"}
	}
	for _, d := range p.Deny {
		r.deny = append(r.deny, strings.Fields(d)[0]) // with or without a queue group
	}
	return r
}

// permits reports whether the rule allows all that the pattern matches.
func (r rule) permits(pattern string) bool {
	return covers(r.allow, pattern) && !overlaps(r.deny, pattern)
}

func covers(patterns []string, subject string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool { return access.Covers(p, subject) })
}

func overlaps(patterns []string, subject string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool { return server.SubjectsCollide(p, subject) })
}

// role is a role with the rights that it lacks.
type role struct {
	control.FileRole
	name string
	lost notes
}

func (k *knowledge) translate(name string, p *server.Permissions) role {
	r := role{name: name}
	publish, subscribe := rulesOf(p)
	r.grantReplies(cmp.Or(p, &server.Permissions{}).Response, publish)
	r.grantServices(&publish, &subscribe)
	r.Publish = r.subjects("publish", publish, k.subjects, access.CheckSubject)
	r.Subscribe = r.subjects("subscribe", subscribe, k.subjects, func(s string) error {
		return cmp.Or(access.CheckSubject(s), access.CheckSubscription(s))
	})
	r.grantStreams(k, publish, subscribe)
	slices.Sort(r.Deny)
	r.Deny = slices.Compact(r.Deny)
	for _, d := range r.Deny {
		narrowsPublishing := overlaps(r.Publish, d) && !covers(publish.deny, d)
		narrowsReading := (overlaps(r.Subscribe, d) || len(r.Streams) > 0) && !covers(subscribe.deny, d)
		if narrowsPublishing || narrowsReading {
			r.lost.add("deny %q now holds for publishing and for reading", d)
		}
	}
	if publish.permits(">") && subscribe.permits(">") {
		r.lost = notes{"had no limits, and gets the known subjects, streams and buckets; only the role admin has all " +
			"of them and creates streams, but it also administers the cluster"}
	}
	if _, err := (control.File{Roles: map[string]control.FileRole{name: r.FileRole}}).Index(); err != nil {
		return role{name: name, lost: notes{"gets no rights, because they do not fit into a role: " + err.Error()}}
	}
	return r
}

// subjects returns what a role can have of the rule, and adds the denials that go with it.
func (r *role) subjects(verb string, from rule, known []string, check func(string) error) (kept []string) {
	for _, s := range from.allow {
		candidates := []string{s}
		switch err := check(s); {
		case strings.HasPrefix(s, access.InboxPrefix), verb == "publish" && ofJetStream(s):
			continue // every user has an inbox; see grantReplies and grantStreams
		case strings.ContainsAny(s, " \t"):
			r.lost.add("%s %q is left out: a role has no queue groups", verb, s)
			continue
		case s == ">" || strings.HasPrefix(s+".", "*."):
			r.lost.add("%s %q is narrowed to the known subjects: those of a role begin with a literal token", verb, s)
			candidates = narrowed(s, known)
		case err != nil:
			r.lost.add("%s is left out: %s", verb, strings.TrimPrefix(err.Error(), access.ErrInvalid.Error()+": "))
		}
		for _, c := range candidates {
			if check(c) != nil || covers(from.deny, c) || covers(kept, c) {
				continue
			}
			if r.denyWithin(from.deny, c) {
				kept = append(kept, c)
			} else {
				r.lost.add("%s %q is left out: a role cannot have what it denies there", verb, c)
			}
		}
	}
	return kept
}

// narrowed replaces the wildcard at the head of a pattern by the first token of each subject.
func narrowed(pattern string, subjects []string) (all []string) {
	for _, s := range subjects {
		first, _, deeper := strings.Cut(s, ".")
		switch {
		case pattern == ">" && deeper:
			all = append(all, first+".>")
		case pattern == ">" || strings.HasPrefix(pattern+".", "*."):
			all = append(all, first+pattern[1:])
		default:
			all = append(all, pattern)
		}
	}
	return all
}

// denyWithin adds the denials that overlap with the subjects, if a role can have all of them.
func (r *role) denyWithin(deny []string, subjects ...string) bool {
	var needed []string
	for _, d := range deny {
		for _, s := range subjects {
			if server.SubjectsCollide(d, s) {
				needed = append(needed, narrowed(d, []string{s})...)
			}
		}
	}
	if slices.ContainsFunc(needed, func(d string) bool { return access.CheckSubject(d) != nil }) {
		return false
	}
	r.Deny = append(r.Deny, needed...)
	return true
}

// grantServices takes the discovery of micro services out of the rules that allow all of it.
func (r *role) grantServices(publish, subscribe *rule) {
	const discovery = "$SRV.>"
	within := func(s string) bool { return access.Covers(discovery, s) }
	if publish.permits(discovery) {
		r.Discover, publish.allow = true, slices.DeleteFunc(slices.Clone(publish.allow), within)
	}
	if r.Respond && subscribe.permits(discovery) {
		r.Services, subscribe.allow = []string{"*"}, slices.DeleteFunc(slices.Clone(subscribe.allow), within)
	}
}

// grantReplies decides on "respond", which allows one reply to wherever a request asks for it.
func (r *role) grantReplies(allowed *server.ResponsePermission, publish rule) {
	const advice = `"respond: true" allows one reply to each request, at any subject`
	switch {
	case publish.permits(">"):
		r.Respond = true
	case allowed != nil && allowed.Expires > 0 && allowed.Expires < server.DEFAULT_ALLOW_RESPONSE_EXPIRATION:
		r.lost.add("replies within %s are left out; %s, and for longer", allowed.Expires, advice)
	case allowed != nil:
		if r.Respond = true; allowed.MaxMsgs > 1 || allowed.MaxMsgs < 0 {
			r.lost.add("may send only one reply to each request")
		}
	case slices.ContainsFunc(publish.allow, func(s string) bool {
		return s == ">" || strings.HasPrefix(s, access.InboxPrefix)
	}):
		r.lost.add("publishing to inboxes is left out; %s", advice)
	}
}
