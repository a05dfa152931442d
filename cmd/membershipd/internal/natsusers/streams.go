package natsusers

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/sso"
)

// knowledge is what the account is known to use.
type knowledge struct {
	subjects []string
	streams  []stream
}

// stream is a stream, bucket or object store that a role can name.
type stream struct {
	name     string
	prefix   string   // that the name of the stream has before it: ofBucket, ofObjects or none
	subjects []string // nil if they are not known
	levels   []level  // the highest first
}

const (
	ofBucket  = "KV_"
	ofObjects = "OBJ_"
)

// level is an access to a stream, with the subjects that it lets a user publish to.
type level struct {
	name  string
	gives []string
}

var (
	namesStream = regexp.MustCompile(
		`^\$JS\.(?:ACK|API\.(?:STREAM|CONSUMER|DIRECT)\.(?:MSG\.|DURABLE\.)?[A-Z*]+)\.([\w-]+)`)
	namesBucket  = regexp.MustCompile(`^\$KV\.([\w-]+)`)
	namesObjects = regexp.MustCompile(`^\$O\.([\w-]+)`)
)

func ofJetStream(subject string) bool {
	return strings.HasPrefix(subject, "$JS.") || strings.HasPrefix(subject, "$KV.") || strings.HasPrefix(subject, "$O.")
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
			names = append(names, ofBucket+m[1])
		} else if m := namesObjects.FindStringSubmatch(s); m != nil {
			names = append(names, ofObjects+m[1])
		}
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if k.subjects = append(k.subjects, running[name]...); access.CheckStream(name) != nil || name == ofBucket {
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
	s := stream{name: name, subjects: subjects}
	levels := []string{access.StreamManage, access.StreamRead, access.StreamConsume}
	if bucket, ok := strings.CutPrefix(name, ofBucket); ok {
		s = stream{name: bucket, prefix: ofBucket, subjects: []string{"$KV." + bucket + ".>"}}
		levels = []string{access.BucketManage, access.BucketWrite, access.BucketRead}
	} else if store, ok := strings.CutPrefix(name, ofObjects); ok && store != "" && holdsObjects(subjects) {
		s = stream{name: store, prefix: ofObjects, subjects: []string{"$O." + store + ".>"}}
		levels = []string{access.BucketWrite, access.BucketRead}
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

// holdsObjects is false for an ordinary stream that only has the name of an object store.
func holdsObjects(subjects []string) bool { return len(subjects) == 0 || overlaps(subjects, "$O.>") }

func (s stream) grant(r *control.FileRole, level string) {
	list := &r.Streams
	switch s.prefix {
	case ofBucket:
		list = &r.Buckets
	case ofObjects:
		list = &r.ObjectStores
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
		grants := i >= 0 && hears
		if grants {
			grants = r.denyWithin(subscribe.deny, s.held(subscribe.deny)...)
		}
		switch least := s.levels[len(s.levels)-1]; {
		case grants:
			s.grant(&r.FileRole, s.levels[i].name)
			given = append(given, s.levels[i].gives...)
			if more := slices.DeleteFunc(slices.Clone(s.levels[i].gives), publish.permits); len(more) > 0 {
				r.lost.add("gains %s with the right to acknowledge", strings.Join(more, " "))
			}
		case i >= 0:
			r.lost.add("%s is left out: the user may not subscribe to all of it", s.name)
		case slices.ContainsFunc(least.gives, func(g string) bool {
			return strings.Contains(g, s.name) && overlaps(publish.allow, g) && !covers(publish.deny, g)
		}):
			r.lost.add("\"%s: %s\" is left out: it would also allow %s", s.name, least.name,
				strings.Join(least.beyond(publish), " "))
		}
	}
	if r.ListStreams = len(given) > 0 && publish.permits(server.JSApiStreamList); r.ListStreams {
		given = append(given, server.JSApiStreamList)
		r.lost.add("lists show only the role's own streams")
	}
	r.noteNarrowed(publish, given)
}

// noteNarrowed names the subjects of JetStream that the user had beyond those given.
func (r *role) noteNarrowed(publish rule, given []string) {
	for name, level := range r.ObjectStores {
		if level == access.BucketWrite {
			given = append(given, "$O."+name+".>") // only its chunks and metadata mean anything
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

// beyond returns what the access gives, but the rule does not. An answer to flow control does no more than
// an ack, and pull consumers send none.
func (l level) beyond(publish rule) []string {
	return slices.DeleteFunc(slices.Clone(l.gives), func(s string) bool {
		rest, flow := strings.CutPrefix(s, "$JS.FC.")
		return publish.permits(s) || flow && publish.permits("$JS.ACK."+rest) && !overlaps(publish.deny, s)
	})
}
