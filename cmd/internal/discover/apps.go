package discover

import (
	"bytes"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/unibus/unibus/sut/spelling"
)

// app is an entry of 'apps'.
type app struct {
	Name      string            `yaml:"name"`
	Dir       string            `yaml:"dir,omitempty"`
	Go        string            `yaml:"go,omitempty"`
	Args      []string          `yaml:"args,omitempty,flow"`
	Run       string            `yaml:"run,omitempty"`
	Env       map[string]string `yaml:"env,omitempty"`
	Instances int               `yaml:"instances,omitempty"`
	Restart   string            `yaml:"restart,omitempty"`

	obstacle string // why it is only a comment in the experiment
	slow     bool   // its start may build or pull an image
}

var (
	// toolImage matches what administers or watches NATS, and is no application.
	toolImage = regexp.MustCompile(`nats-?(box|cli|surveyor|top|streaming|ui|webui|dashboard|board)|exporter|` +
		`/nui\b|prometheus|grafana|telegraf|curl`)
	createsObjects = regexp.MustCompile(`\b(str|stream|con|consumer|kv|obj|object) +(add|create)\b`)
	notInName      = regexp.MustCompile(`[^a-z0-9]+`)
	sourceFile     = regexp.MustCompile(`\.(go|py|[cm]?[jt]s|rb|rs|java|kt|cs|php|exs?|sh|properties)$`)
)

// addApps takes the services that use NATS.
func (d *Draft) addApps(services []service) {
	var users, others []service
	var names []string
	for _, s := range services {
		switch isTool := toolImage.MatchString(s.image); {
		case isTool && createsObjects.MatchString(strings.Join(s.command, " ")):
			d.note(LeftOut, "the commands of %s: to have their streams, start Compose and run "+
				"'chaos init --from . --from nats://127.0.0.1:4222'", s.name)
		case isTool || d.App != "" || s.spec.GetScale() == 0:
			names = append(names, s.name)
		case d.isDirected(s) || s.spec.Build != nil && d.followsServer(s):
			users = append(users, s)
		default:
			others, names = append(others, s), append(names, s.name)
		}
	}
	for _, s := range users {
		d.addApp(s, d.obstacle(s, users, others))
	}
	if len(names) > 0 {
		d.note(LeftOut, "other services: %s", some(names))
	}
}

// isDirected reports whether the test can tell a service where NATS is.
func (d *Draft) isDirected(s service) bool {
	r := redirection{servers: d.servers()}
	r.env(s.env)
	if r.words(s.command); r.done || s.spec.Build == nil {
		return r.done
	}
	files, _ := filesBelow(s.spec.Build.Context)
	return d.followsServer(s) && slices.ContainsFunc(files, func(file string) bool {
		if !sourceFile.MatchString(file) {
			return false
		}
		text, _ := spelling.ReadFile(file, maxFileBytes) // else it is no source
		return bytes.Contains(text, []byte("NATS_URL"))
	})
}

func (d *Draft) followsServer(s service) bool {
	return slices.ContainsFunc(d.servers(), func(x *server) bool {
		_, ok := s.spec.DependsOn[x.name]
		return ok || s.dials(service{hosts: x.hosts})
	})
}

// obstacle returns why a service cannot run in the test as it is, or "".
func (d *Draft) obstacle(s service, users, others []service) string {
	var needs []string
	for i, other := range slices.Concat(others, users) {
		_, waits := s.spec.DependsOn[other.name]
		if other.name != s.name && (s.dials(other) || waits && i < len(others)) {
			needs = append(needs, other.name)
		}
	}
	switch {
	case s.spec.Image == "" && s.spec.Build == nil:
		return "it has no image"
	case len(needs) > 0:
		return "it needs " + some(needs) + " at an address of this machine"
	case !d.isDirected(s):
		return "it must take the address of NATS from a variable or an argument"
	}
	return ""
}

func (d *Draft) addApp(s service, obstacle string) {
	if obstacle != "" { // a comment needs no copies of secrets
		defer func(before secrets) { d.secrets = before }(d.secrets)
		d.secrets.values = maps.Clone(d.secrets.values)
	}
	r := redirection{servers: d.servers()}
	a := app{Name: strings.Trim(notInName.ReplaceAllString(strings.ToLower(s.name), "-"), "-"), Env: r.env(s.env),
		obstacle: obstacle}
	if s.spec.GetScale() > 1 {
		a.Instances = s.spec.GetScale()
	}
	if s.spec.Restart == types.RestartPolicyAlways || s.spec.Restart == types.RestartPolicyUnlessStopped {
		a.Restart = "always"
	}
	for _, words := range []*[]string{&s.command, (*[]string)(&s.spec.Command), (*[]string)(&s.spec.Entrypoint)} {
		*words = d.secrets.hideArgs(r.words(*words))
	}
	if s.spec.Command == nil && strings.Contains(strings.Join(s.command, " "), "${NATS_") {
		s.spec.Entrypoint = s.command // the image's own has the old address
	}
	how := d.chooseStart(&a, s)
	a.Env = d.hideEnv(a.Env)
	for _, m := range reference.FindAllStringSubmatch(a.Run, -1) {
		if _, secret := d.secrets.values[m[1]]; secret && a.Env[m[1]] == "" {
			a.Env[m[1]] = m[0]
		}
	}
	if a.Env["NATS_URL"] == "${NATS_URL}" {
		delete(a.Env, "NATS_URL")
	}
	d.apps = append(d.apps, a)
	d.noteApp(a, how, r.unknown)
}

func (d *Draft) noteApp(a app, how string, unknownAddresses []string) {
	if a.obstacle != "" {
		d.note(LeftOut, "the application %s, which is a comment in the file: %s", a.Name, a.obstacle)
		return
	}
	d.note(Found, "the application %s", a.Name)
	d.note(Guessed, "%s runs %s", a.Name, how)
	if len(unknownAddresses) > 0 {
		d.note(Guessed, "%s: addresses of this cluster", some(unknownAddresses))
	}
}

// hideEnv leaves out the secrets that a run inherits, and hides the others.
func (d *Draft) hideEnv(env map[string]string) map[string]string {
	hidden := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(env)) {
		if value := env[name]; value != "" && value == os.Getenv(name) && secretWord.MatchString(name) {
			d.note(LeftOut, "the value of %s: a run takes it from your environment", name)
		} else {
			hidden[name] = d.secrets.hide(name, value)
		}
	}
	return hidden
}
