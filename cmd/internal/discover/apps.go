package discover

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// This file is the part of 'chaos init' that finds the application, meaning the user's NATS clients, in a Docker
// Compose project, and describes it in the experiment file that is being drafted. A run is a later 'chaos run' of
// that experiment. Each decision is also noted in the report that 'chaos init' prints.

// applicationSection holds the experiment's keys that describe the application.
type applicationSection struct {
	Compose *composeKeys `yaml:"compose,omitempty"`
	Apps    []app        `yaml:"apps,omitempty"`

	suggestions       string   // commented-out suggestions for 'drive' and 'verify'
	uncheckedServices []string // quoted service names for 'checks.unjudged'
}

// composeKeys is the experiment's 'compose' key.
type composeKeys struct {
	Files    []string `yaml:"files,flow"`
	Profiles []string `yaml:"profiles,omitempty,flow"`
	NATS     []string `yaml:"nats,flow"`
	Without  []string `yaml:"without,omitempty,flow"`
}

// app is the experiment's 'app' key, or an entry of 'apps'.
type app struct {
	Name    string `yaml:"name,omitempty"`
	Go      string `yaml:"go,omitempty"`
	Run     string `yaml:"run,omitempty"`
	Restart string `yaml:"restart,omitempty"`
}

// addApplications decides what the application is and fills in d.application. It takes the first of these:
//   - the services that appear to be NATS clients, if isConvincing accepts one or one was guessed from its image;
//   - the Go programs in the source tree that use NATS;
//   - the services that appear to be NATS clients, although the evidence is weak.
func (d *Draft) addApplications(p *project) {
	var targets []workTarget // the services or programs to which a run could send requests
	var names []string
	var guessed []string // count as clients only because of their image's name or port
	services := p.applications()
	for _, s := range services {
		targets = append(targets, p.workTargetOf(s))
		if slices.Contains(p.guessedClients, s.name) {
			guessed = append(guessed, s.name)
		}
		names = append(names, s.name)
	}
	if p.doc.path == standardInput { // a project that was piped in has no files that the 'compose' key could name
		if len(targets) > 0 {
			d.note(ToDo, "list the Compose files that define %s in 'compose.files', because 'chaos run' cannot read "+
				"them from standard input", listNames(names))
		}
		return
	}
	var programs []workTarget
	isConvincing := func(s service) bool {
		return s.isSurelyClient() || s.spec.Build != nil || p.codeEvidenceOf(s).usesNATS
	}
	if guessed == nil && !slices.ContainsFunc(services, isConvincing) {
		programs = d.addPrograms(p)
	}
	switch {
	case len(programs) > 0:
		targets = programs
	case guessed != nil:
		d.note(Guessed, "the application: %s; the image of %s may contain the NATS client code in %s, and 'chaos run' "+
			"will show whether it connects", listNames(names), listNames(guessed), filepath.Base(p.codeRoot())+"/")
	case len(targets) > 0:
		d.note(Found, "the application: %s", listNames(names))
	default:
		d.noteUnknownApplication(p)
		return
	}
	if p.needsComposeKey(targets) {
		d.application.Compose = d.composeKeys(p)
	}
	targets = append(targets, p.otherWorkTargets(d.application.Compose)...)
	d.application.suggestions = d.suggestDriveKey(targets) + p.suggestVerifyKey()
}

// needsComposeKey reports whether the experiment needs the 'compose' key. It does unless the project has no service to
// start, and every part of the application finds the test cluster through NATS_URL.
func (p *project) needsComposeKey(application []workTarget) bool {
	// An untested service is a NATS server outside the tested cluster, or a client that uses only such servers.
	hasServices := slices.ContainsFunc(p.otherServices, func(s service) bool { return !s.isUntested() })
	return hasServices || slices.ContainsFunc(application, func(s workTarget) bool { return !s.readsNATSURL })
}

// projectKeys returns a 'compose' key with the project's files, profiles and servers. A server is written as
// NAME:PORT:MONITOR_PORT, with trailing default ports omitted.
func (d *Draft) projectKeys(p *project) *composeKeys {
	keys := &composeKeys{Profiles: p.profiles}
	for _, path := range p.paths {
		keys.Files = append(keys.Files, d.rel(path))
	}
	for _, s := range d.servers() {
		address := fmt.Sprintf("%s:%s:%s", s.name, cmp.Or(s.port, "4222"), cmp.Or(s.monitorPort, "8222"))
		address = strings.TrimSuffix(strings.TrimSuffix(address, ":8222"), ":4222")
		keys.NATS = slices.Compact(append(keys.NATS, address)) // the replicas of a service share one entry
	}
	return keys
}

// composeKeys extends projectKeys with the services to omit and the override file, and reports those choices.
// It also records which services a run starts but should not check.
func (d *Draft) composeKeys(p *project) *composeKeys {
	keys := d.projectKeys(p)
	keys.Without = d.omittedServices(p)
	var unchecked []string // services that need not connect to NATS
	var doubtful []string  // services that have a server address, but do not appear to be clients
	for _, s := range p.startedServices(keys) {
		// A run expects a connection from each service that has a server address. Infrastructure may have the
		// address and never use it, so such a service must be exempted.
		mustConnect := slices.ContainsFunc(p.servers, func(server service) bool {
			return p.source.Uses(s.name, server.name)
		})
		isCommandLineTool := toolImage.MatchString(s.image) // such as nats-box or curl
		if isCommandLineTool || mustConnect && s.likelihood == notClient {
			unchecked = append(unchecked, s.name)
			d.application.uncheckedServices = append(d.application.uncheckedServices, strconv.Quote(s.name))
		} else if mustConnect && !s.isClient() {
			doubtful = append(doubtful, s.name)
		}
	}
	if len(doubtful) > 0 {
		d.note(ToDo, "add %s to 'checks.unjudged' unless they use NATS; otherwise 'chaos run' waits for them to connect",
			strings.Join(doubtful, ", "))
	}
	if len(unchecked) > 0 {
		d.note(Guessed, "helper services, which are started but need not use NATS ('checks.unjudged'): %s",
			listNames(unchecked))
	}
	if len(keys.Profiles) > 0 {
		d.note(Found, "the Compose profiles to activate: %s", listNames(keys.Profiles))
	}
	d.noteRestarts(p)
	d.writeOverride(p, keys)
	return keys
}

// startedServices returns the services that a run starts, excluding the tested servers. It returns none if keys is nil.
func (p *project) startedServices(keys *composeKeys) []service {
	return slices.DeleteFunc(slices.Clone(p.otherServices), func(s service) bool {
		return keys == nil || slices.Contains(keys.Without, s.name)
	})
}
