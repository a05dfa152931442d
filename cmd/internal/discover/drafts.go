package discover

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"
	"regexp"
	"slices"

	"github.com/unibus/unibus/sut/spelling"
)

// This file drafts 'drive' and 'verify'. Only the user knows what a request must say, so they are comments.

// source is what a search of an application's code shows.
type source struct {
	host, port     string // the port is "" if it publishes none
	route, subject string // the first that takes a POST, and the first that it subscribes to
	ticks          bool   // it publishes in a file with a timer
	readsURL       bool
	sure           bool // it is surely part of the application
}

var (
	sourceFile = regexp.MustCompile(`\.(go|py|[cm]?[jt]s|rb|rs|java|kt|scala|[cf]s|php|exs?|c|cpp|zig|swift|dart)$`)
	testFile   = regexp.MustCompile(`[._](test|spec)\.\w+$`)
	postRoute  = regexp.MustCompile(`(?:"POST |(?i:post(?:mapping)?)\(["'])(/[\w/-]*)["']`)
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

// notHTTP are the usual ports of TLS, gRPC and debuggers.
var notHTTP = []uint32{443, 8443, 50051, 2345, 5005, 9229}

func (p *project) sourceOf(s service) source {
	found := readSource(s.name, p.codePaths(s)...)
	found.sure = s.isSurelyClient()
	for _, port := range s.spec.Ports {
		if port.Protocol != "udp" && !slices.Contains(notHTTP, port.Target) {
			found.port = cmp.Or(found.port, fmt.Sprint(port.Target))
		}
	}
	return found
}

func readSource(host string, paths ...string) source {
	s := source{host: host}
	for _, text := range sourceFiles(paths...) {
		first := func(pattern *regexp.Regexp) string { return string(append(pattern.FindSubmatch(text), nil, nil)[1]) }
		s.route, s.subject = cmp.Or(s.route, first(postRoute)), cmp.Or(s.subject, first(subscribes))
		s.ticks = s.ticks || publishes.Match(text) && repeats.Match(text)
		s.readsURL = s.readsURL || bytes.Contains(text, []byte("NATS_URL"))
	}
	return s
}

func (d *Draft) draftDrive(all []source) string {
	const draft = "\n# Give it work. ${ID} is a UUID of each request's own, and ${NUMBER} the same as a number:\n" +
		`# drive: {%s: %q, body: '{"id": "${ID}"}'}`
	rank := func(s source) int {
		n := 8*min(len(s.route), 1) + 4*min(len(s.port), 1) + 2*min(len(s.subject), 1)
		if s.sure {
			n++
		}
		return n
	}
	s := slices.MaxFunc(all, func(a, b source) int { return rank(a) - rank(b) })
	if s.route+s.port != "" {
		d.note(ToDo, "give the application work: complete 'drive' with a request that %s accepts", s.host)
		return fmt.Sprintf(draft, "http", "POST http://"+s.host+":"+cmp.Or(s.port, "PORT")+cmp.Or(s.route, "/PATH"))
	}
	if slices.ContainsFunc(all, func(s source) bool { return s.ticks }) {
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
