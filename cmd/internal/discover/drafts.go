package discover

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/unibus/unibus/sut/spelling"
)

// This file drafts 'drive' and 'verify'. Only the user knows what a request must say, so they are comments.

// source is what a search of an application's code shows.
type source struct {
	host, port     string // the port is "" if it publishes none
	route, subject string // the first that takes a POST, and the first that it subscribes to
	ticks          bool   // it publishes in a file with a timer
	readsURL       bool
	sure           bool   // it is surely part of the application
	exposed        string // a port that it only declares
	aside          bool   // nothing shows that its requests lead to NATS
}

var (
	sourceFile = regexp.MustCompile(`\.(go|py|[cm]?[jt]s|rb|rs|java|kt|scala|[cf]s|php|exs?|c|cpp|zig|swift|dart)$`)
	testFile   = regexp.MustCompile(`[._](test|spec)\.\w+$`)
	postRoute  = regexp.MustCompile(`(?:"POST |(?i:post(?:mapping)?)\(["'])(/[\w/-]*)["']`)
	sendsPost  = regexp.MustCompile(`(?i)(\b(axios|requests|httpx?|ky|session)|client|\$)\.post\(`)
	loginRoute = regexp.MustCompile(`/[\w/-]*\b(log-?(in|out)|sign-?(in|out))["']`) // for 'setup'
	subscribes = regexp.MustCompile(`(?i)(?:subscribe\w*\(|filter_?subject\W+)["']([\w.-]+)["']`)
	publishes  = regexp.MustCompile(`(?i)\.publish\w*\(`)
	repeats    = regexp.MustCompile(`(?i)\.tick\(|ticker|interval\(|periodictimer|@scheduled`)
)

func sourceFiles(paths ...string) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		var files []string
		for _, path := range paths {
			below, _ := filesBelow(path, codeDepth)
			if files = append(files, below...); isFile(path) {
				files = append(files, path)
			}
		}
		for _, file := range files {
			if !sourceFile.MatchString(file) || testFile.MatchString(file) {
				continue
			}
			if text, err := spelling.ReadFile(file, maxFileBytes); err == nil && !yield(file, text) {
				return
			}
		}
	}
}

// notHTTP are the usual ports of TLS, gRPC, debuggers and metrics.
var notHTTP = []uint32{443, 8443, 50051, 2345, 5005, 9229, 6060, 2112, 9464}

func (p *project) sourceOf(s service) source {
	found := readSource(s.name, p.codePaths(s)...)
	found.sure = s.isSurelyClient()
	for _, port := range s.spec.Ports {
		if port.Protocol != "udp" && !slices.Contains(notHTTP, port.Target) {
			found.port = cmp.Or(found.port, fmt.Sprint(port.Target))
		}
	}
	declared := slices.Clone(s.spec.Expose)
	if s.spec.Build != nil {
		declared = append(declared, exposedBy(dockerfileOf(s.spec.Build))...)
	}
	for _, text := range declared {
		port, err := strconv.ParseUint(strings.TrimSuffix(text, "/tcp"), 10, 16)
		if err == nil && !slices.Contains(notHTTP, uint32(port)) {
			found.exposed = cmp.Or(found.exposed, fmt.Sprint(port))
		}
	}
	return found
}

// otherSources lists the project's own services that take requests and use no NATS, such as an API with an outbox.
func (p *project) otherSources(keys *composeKeys) (all []source) {
	clients := p.applications()
	for _, s := range p.started(keys) {
		if s.role != noSign || !p.isOwn(s) {
			continue
		}
		found := p.sourceOf(s)
		found.subject, found.ticks = "", false // of another library
		isCalled := slices.ContainsFunc(clients, func(c service) bool { return s.addressesIn(c.texts()...) != nil })
		found.aside = (isCalled || found.route == "") && !p.sharesDatabase(s, clients)
		if found.takesRequests() {
			all = append(all, found)
		}
	}
	return all
}

// isOwn reports whether the project has the code of a service, or takes its image from where a client's is.
func (p *project) isOwn(s service) bool {
	if s.spec.Build != nil || p.codeOf(s).found {
		return true
	}
	owner := path.Dir(s.spec.Image)
	return slices.ContainsFunc(p.applications(), func(c service) bool {
		return c.spec.Image != "" && path.Dir(c.spec.Image) == owner
	})
}

func (p *project) sharesDatabase(s service, clients []service) bool {
	return slices.ContainsFunc(p.others, func(db service) bool {
		return db.isDatabase() && s.needs(db) && slices.ContainsFunc(clients, func(c service) bool { return c.needs(db) })
	})
}

func (s source) takesRequests() bool { return s.route+s.port != "" }

func (s source) request() string {
	return "POST http://" + s.host + ":" + cmp.Or(s.port, s.exposed, "PORT") + cmp.Or(s.route, "/PATH")
}

// rank is highest where work most likely enters the application.
func (s source) rank() int {
	if s.aside {
		return -1
	}
	n := 8*min(len(s.route), 1) + 4*min(len(s.port), 1) + 2*min(len(s.subject), 1)
	if s.sure {
		n++
	}
	return n
}

func readSource(host string, paths ...string) source {
	s := source{host: host}
	for _, text := range sourceFiles(paths...) {
		text = loginRoute.ReplaceAll(sendsPost.ReplaceAll(text, nil), nil)
		first := func(pattern *regexp.Regexp) string { return string(append(pattern.FindSubmatch(text), nil, nil)[1]) }
		s.route, s.subject = cmp.Or(s.route, first(postRoute)), cmp.Or(s.subject, first(subscribes))
		s.ticks = s.ticks || publishes.Match(text) && repeats.Match(text)
		s.readsURL = s.readsURL || bytes.Contains(text, []byte("NATS_URL"))
	}
	return s
}

// draftDrive takes the likeliest source, and lists the others that take requests.
func (d *Draft) draftDrive(all []source) string {
	slices.SortStableFunc(all, func(a, b source) int { return b.rank() - a.rank() })
	draft := d.draftDriver(all[0], slices.ContainsFunc(all, func(s source) bool { return s.ticks }))
	for _, s := range all[1:] {
		onlySharesCode := s.port == "" && all[0].port != "" && s.route == all[0].route
		if s.takesRequests() && !onlySharesCode {
			draft += "\n# Work may also enter with: " + s.request()
		}
	}
	return draft
}

func (d *Draft) draftDriver(s source, ticks bool) string {
	const draft = "\n# Give it work. ${ID} is a UUID of each request's own, and ${NUMBER} the same as a number:\n" +
		`# drive: {%s: %q, body: '{"id": "${ID}"}'}`
	if s.takesRequests() {
		d.note(ToDo, "give the application work: complete 'drive' with a request that %s accepts", s.host)
		return fmt.Sprintf(draft, "http", s.request())
	}
	if ticks {
		d.note(Guessed, "the application makes its own work; if not, complete 'drive'")
	} else {
		d.note(ToDo, "give the application work: complete 'drive', unless it makes its own")
	}
	return fmt.Sprintf(draft, "publish", cmp.Or(s.subject, "SUBJECT"))
}

// queries print one column, by the images of databases.
var queries = []struct{ image, command string }{
	{"postgres|postgis|timescale|pgvector", `psql -U ${POSTGRES_USER:-postgres} $POSTGRES_DB -Atc "select id from TABLE"`},
	{"mysql", `MYSQL_PWD=$MYSQL_ROOT_PASSWORD mysql $MYSQL_DATABASE -Ne "select id from TABLE"`},
	{"mongo", `mongosh DATABASE --quiet --eval "db.COLLECTION.find().forEach(d => print(d.id))"`},
	{"redis", `redis-cli --scan`},
}

func draftVerify(services []service) string {
	const draft = "\n# Print the values that have arrived, and each accepted request must be there once:\n# verify: "
	for _, q := range queries {
		for _, s := range services {
			if regexp.MustCompile(q.image).MatchString(s.image) {
				return fmt.Sprintf(draft+"{in: %q, run: '%s'}", s.name, q.command)
			}
		}
	}
	return draft + "{run: ./list-ids.sh}"
}
