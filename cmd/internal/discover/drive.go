package discover

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/unibus/unibus/sut/base/spelling"
)

// 'chaos init' drafts an experiment file for the user's application, that is, their NATS clients. This file suggests
// the experiment's 'drive' key, which sends work to the application. The suggestion comes from heuristic text searches,
// and only the user knows what a valid request is, so it is written as a YAML comment.

// workTarget describes how a service or program might be given work, based on a text search of its code.
type workTarget struct {
	host          string
	publishedPort string // the container's side of a published port, or ""
	exposedPort   string // a port from 'expose' or EXPOSE, or ""

	postRoute    string // the first POST route in the code
	subject      string // the first subject that the code subscribes to
	selfDriven   bool   // one file both publishes and uses a timer, so it may generate its own work
	readsNATSURL bool   // the code mentions NATS_URL

	isSureClient    bool // it is certainly a NATS client
	unrelatedToNATS bool // nothing suggests that requests to it cause NATS traffic
}

var (
	sourceFile = regexp.MustCompile(`\.(go|py|[cm]?[jt]s|rb|rs|java|kt|scala|[cf]s|php|exs?|c|cpp|zig|swift|dart)$`)
	testFile   = regexp.MustCompile(`[._](test|spec)\.\w+$`)
	postRoute  = regexp.MustCompile(`(?:"POST |(?i:post(?:mapping)?)\(["'])(/[\w/-]*)["']`)
	sendsPost  = regexp.MustCompile(`(?i)(\b(axios|requests|httpx?|ky|session)|client|\$)\.post\(`)
	loginRoute = regexp.MustCompile(`/[\w/-]*\b(log-?(in|out)|sign-?(in|out))["']`) // a login is setup, not work
	subscribes = regexp.MustCompile(`(?i)(?:subscribe\w*\(|filter_?subject\W+)["']([\w.-]+)["']`)
	publishes  = regexp.MustCompile(`(?i)\.publish\w*\(`)
	usesTimer  = regexp.MustCompile(`(?i)\.tick\(|ticker|interval\(|periodictimer|@scheduled`)
)

// sourceFiles yields the path and content of each source file at or below paths, except tests.
func sourceFiles(paths ...string) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		var files []string
		for _, path := range paths {
			below, _ := filesBelow(path, codeDepth)
			files = append(files, below...)
			if isFile(path) { // a path may itself be a file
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

func (p *project) workTargetOf(s service) workTarget {
	found := scanWorkTarget(s.name, p.codePaths(s)...)
	found.isSureClient = s.isSurelyClient()
	for _, port := range s.spec.Ports {
		if port.Protocol != "udp" && !slices.Contains(notHTTP, port.Target) {
			found.publishedPort = cmp.Or(found.publishedPort, fmt.Sprint(port.Target))
		}
	}
	for _, text := range slices.Concat([]string(s.spec.Expose), s.fromImage.hints.exposedPorts) {
		port, err := strconv.ParseUint(strings.TrimSuffix(text, "/tcp"), 10, 16)
		if err == nil && !slices.Contains(notHTTP, uint32(port)) {
			found.exposedPort = cmp.Or(found.exposedPort, fmt.Sprint(port))
		}
	}
	return found
}

// otherWorkTargets returns the first-party services that accept requests but do not use NATS themselves, such
// as an API that writes to an outbox table.
func (p *project) otherWorkTargets(keys *composeKeys) (targets []workTarget) {
	clients := p.applications()
	for _, s := range p.startedServices(keys) {
		// Consider only the services for which nothing shows that they are NATS clients.
		if s.likelihood != noEvidence || !p.isFirstParty(s) {
			continue
		}
		found := p.workTargetOf(s)
		// The service is not a NATS client, so these matches came from another library.
		found.subject = ""
		found.selfDriven = false
		// A service that the clients call is downstream of them, so work does not enter there. A shared database
		// overrides that, because it may be an outbox.
		isCalled := slices.ContainsFunc(clients, func(c service) bool { return s.protocolsIn(c.addressTexts()...) != nil })
		found.unrelatedToNATS = (isCalled || found.postRoute == "") && !p.sharesDatabase(s, clients)
		if found.takesRequests() {
			targets = append(targets, found)
		}
	}
	return targets
}

// isFirstParty reports whether s appears to be the user's own software: the project has its code, or its image
// has the same registry and namespace as a client's image.
func (p *project) isFirstParty(s service) bool {
	if s.spec.Build != nil || p.codeEvidenceOf(s).hasSource {
		return true
	}
	owner := path.Dir(s.spec.Image)
	return slices.ContainsFunc(p.applications(), func(c service) bool {
		return c.spec.Image != "" && path.Dir(c.spec.Image) == owner
	})
}

func (p *project) sharesDatabase(s service, clients []service) bool {
	return slices.ContainsFunc(p.otherServices, func(db service) bool {
		return db.isDatabase() && s.dependsOn(db) &&
			slices.ContainsFunc(clients, func(c service) bool { return c.dependsOn(db) })
	})
}

func (s workTarget) takesRequests() bool { return s.postRoute != "" || s.publishedPort != "" }

// request returns a suggested HTTP request, with placeholders for the unknown parts.
func (s workTarget) request() string {
	return "POST http://" + s.host + ":" + cmp.Or(s.publishedPort, s.exposedPort, "PORT") + cmp.Or(s.postRoute, "/PATH")
}

// rank scores how likely work is to enter the application at s. In descending weight, it counts a POST route, a
// published port, a subscription, and being a certain client.
func (s workTarget) rank() int {
	if s.unrelatedToNATS {
		return -1
	}
	n := 0
	for _, has := range []bool{s.postRoute != "", s.publishedPort != "", s.subject != "", s.isSureClient} {
		n *= 2 // each sign outweighs all later ones together
		if has {
			n++
		}
	}
	return n
}

// scanWorkTarget searches the code at paths for a POST route, a subscription and a timer. Outgoing POST calls
// and login routes are removed first, so that they are not mistaken for the route.
func scanWorkTarget(host string, paths ...string) workTarget {
	s := workTarget{host: host}
	for _, text := range sourceFiles(paths...) {
		text = loginRoute.ReplaceAll(sendsPost.ReplaceAll(text, nil), nil)
		first := func(pattern *regexp.Regexp) string {
			if m := pattern.FindSubmatch(text); m != nil {
				return string(m[1])
			}
			return ""
		}
		s.postRoute = cmp.Or(s.postRoute, first(postRoute))
		s.subject = cmp.Or(s.subject, first(subscribes))
		s.selfDriven = s.selfDriven || publishes.Match(text) && usesTimer.Match(text)
		s.readsNATSURL = s.readsNATSURL || bytes.Contains(text, []byte("NATS_URL"))
	}
	return s
}

// suggestDriveKey suggests 'drive' for the highest-ranked target, and lists the other targets that accept requests.
// targets must not be empty.
func (d *Draft) suggestDriveKey(targets []workTarget) string {
	slices.SortStableFunc(targets, func(a, b workTarget) int { return b.rank() - a.rank() })
	draft := d.suggestDriver(targets[0], slices.ContainsFunc(targets, func(s workTarget) bool { return s.selfDriven }))
	for _, s := range targets[1:] {
		// A service with the same route but no published port is probably a worker built from the same code.
		onlySharesCode := s.publishedPort == "" && targets[0].publishedPort != "" && s.postRoute == targets[0].postRoute
		if s.takesRequests() && !onlySharesCode {
			draft += "\n# Another request that may give the application work: " + s.request()
		}
	}
	return draft
}

// suggestDriver suggests an HTTP request if s accepts any, and a publish otherwise.
func (d *Draft) suggestDriver(s workTarget, selfDriven bool) string {
	const draft = "\n# 'drive' repeats a request to give the application work. Uncomment and adapt it.\n" +
		"# ${ID} becomes a new UUID in each request. Use ${NUMBER} instead if you need a numeric ID.\n" +
		`# drive: {%s: %q, body: '{"id": "${ID}"}'}`
	if s.takesRequests() {
		d.note(ToDo, "give the application work: uncomment 'drive' in %s and fill in a request that %s accepts",
			filepath.Base(d.path), s.host)
		return fmt.Sprintf(draft, "http", s.request())
	}
	if selfDriven {
		d.note(Guessed, "the application generates its own traffic; if it does not, uncomment and fill in 'drive'")
	} else {
		d.note(ToDo, "give the application work, unless it generates its own traffic: uncomment and fill in 'drive'")
	}
	return fmt.Sprintf(draft, "publish", cmp.Or(s.subject, "SUBJECT"))
}
