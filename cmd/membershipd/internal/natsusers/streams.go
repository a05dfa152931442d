package natsusers

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/sso"
)

// knowledge is what the account is known to use.
type knowledge struct {
	subjects []string
	streams  []stream
}

// stream is a stream or bucket that a role can name.
type stream struct {
	name     string
	bucket   bool
	subjects []string // nil if they are not known
	levels   []level  // the highest first
}

// level is an access to a stream, with the subjects that it lets a user publish to.
type level struct {
	name  string
	gives []string
}

var (
	namesStream = regexp.MustCompile(
		`^\$JS\.(?:ACK|API\.(?:STREAM|CONSUMER|DIRECT)\.(?:MSG\.|DURABLE\.)?[A-Z*]+)\.([\w-]+)`)
	namesBucket = regexp.MustCompile(`^\$KV\.([\w-]+)`)
)

func ofJetStream(subject string) bool {
	return strings.HasPrefix(subject, "$JS.") || strings.HasPrefix(subject, "$KV.")
}

func survey(users []user, running map[string][]string) (*knowledge, error) {
	k, names := &knowledge{}, slices.Collect(maps.Keys(running))
	for _, u := range users {
		publish, subscribe := rulesOf(u.permissions)
		k.subjects = append(append(k.subjects, publish.allow...), subscribe.allow...)
	}
	for _, s := range k.subjects {
		if m := namesStream.FindStringSubmatch(s); m != nil {
			names = append(names, m[1])
		} else if m := namesBucket.FindStringSubmatch(s); m != nil {
			names = append(names, "KV_"+m[1])
		}
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if k.subjects = append(k.subjects, running[name]...); access.CheckStream(name) != nil || name == "KV_" {
			continue
		}
		s, err := describe(name, running[name])
		if err != nil {
			return nil, err
		}
		k.streams = append(k.streams, s)
	}
	slices.Sort(k.subjects)
	k.subjects = slices.Compact(k.subjects)
	return k, nil
}

// describe asks the daemon's own rules what each access gives.
func describe(name string, subjects []string) (stream, error) {
	s, levels := stream{subjects: subjects}, []string{access.StreamRead, access.StreamConsume}
	if s.name, s.bucket = strings.CutPrefix(name, "KV_"); s.bucket {
		s.subjects, levels = []string{"$KV." + s.name + ".>"}, []string{access.BucketWrite, access.BucketRead}
	}
	key, err := sso.Key("u") // any key
	if err != nil {
		return s, err
	}
	for _, l := range levels {
		var r control.FileRole
		s.grant(&r, l)
		x, err := control.File{Roles: map[string]control.FileRole{"r": r},
			Users: map[string]control.FileUser{"u": {Key: key, Role: "r"}}}.Index()
		if err != nil {
			return s, err
		}
		login, err := x.Login(key)
		if err != nil {
			return s, err
		}
		s.levels = append(s.levels, level{l,
			slices.DeleteFunc(login.Permissions.PublishAllow, func(s string) bool { return !ofJetStream(s) })})
	}
	return s, nil
}

func (s stream) grant(r *control.FileRole, level string) {
	list := &r.Streams
	if s.bucket {
		list = &r.Buckets
	}
	if *list == nil {
		*list = map[string]string{}
	}
	(*list)[s.name] = level
}

// held returns the subjects that the stream may hold. If they are not known, each denied one counts.
func (s stream) held(denied []string) []string {
	if s.subjects != nil {
		return s.subjects
	}
	return slices.DeleteFunc(slices.Clone(denied), func(d string) bool { return strings.HasPrefix(d, "$SYS.") })
}

// grantStreams gives the highest access to each stream of which the user had every subject.
func (r *role) grantStreams(k *knowledge, publish, subscribe rule) {
	var given []string
	hears := slices.ContainsFunc(subscribe.allow, func(s string) bool { return !covers(subscribe.deny, s) })
	for _, s := range k.streams {
		i := slices.IndexFunc(s.levels, func(l level) bool { return len(l.beyond(publish)) == 0 })
		switch least := s.levels[len(s.levels)-1]; {
		case i >= 0 && hears && r.denyWithin(subscribe.deny, s.held(subscribe.deny)...):
			s.grant(&r.FileRole, s.levels[i].name)
			given = append(given, s.levels[i].gives...)
		case i >= 0:
			r.lost.add("%s is left out: the user may not subscribe to all of it", s.name)
		case slices.ContainsFunc(least.gives, func(g string) bool {
			return strings.Contains(g, s.name) && overlaps(publish.allow, g) && !covers(publish.deny, g)
		}):
			r.lost.add("\"%s: %s\" is left out: it would also allow %s", s.name, least.name,
				strings.Join(least.beyond(publish), " "))
		}
	}
	for _, s := range publish.allow {
		switch {
		case !ofJetStream(s) || covers(given, s):
		case overlaps(given, s):
			r.lost.add("publish %q is narrowed to the use of the role's streams and buckets", s)
		default:
			r.lost.add("publish %q is left out: a role reaches JetStream only by its streams and buckets", s)
		}
	}
}

// beyond returns what the access gives, but the rule does not.
func (l level) beyond(publish rule) []string {
	return slices.DeleteFunc(slices.Clone(l.gives), publish.permits)
}
