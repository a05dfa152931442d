// Package experiment makes a scenario of a file, so that people can test their own cluster of
// nats-server: their build, configuration, streams and application.
//
//	chaos.yaml ── Read ──> File ── Scenario ──> engine.Scenario
//
// Plans, bundles, claims and reports are those of package engine. The types below are the file's
// format; [Read] and [Schema] both derive from them.
package experiment

import (
	"slices"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// File is an experiment. In tags, "need" marks what must be given, "words" names a list of the
// allowed words, and "doc" is shown by editors.
type File struct {
	Name      string     `yaml:"name" words:"name" doc:"the name of the report's folder; default: that of the file"`
	Seed      *int       `yaml:"seed" doc:"repeats targets and times, as --seed does; default: a new one"`
	Cluster   Cluster    `yaml:"cluster" doc:"the cluster under test"`
	Streams   []Stream   `yaml:"streams" doc:"streams to create at the start"`
	Consumers []Exported `yaml:"consumers" doc:"consumers to create: files from 'nats consumer info --json'"`
	Load      []Load     `yaml:"load" doc:"test clients; default: publishers to a stream CHAOS"`
	App       *App       `yaml:"app" doc:"your application, started beside the cluster with NATS_URL set"`
	Faults    []Fault    `yaml:"faults" doc:"what breaks: in this order, or each at its time"`
	Random    *Random    `yaml:"random" doc:"faults that the seed draws, after the others"`
	Checks    Checks     `yaml:"checks" doc:"what must hold"`

	found
}

// found is what the file and others that it names say together. As JSON, a [File] has all of it.
type found struct {
	Source   string                // the file
	Dir      string                // its folder; other files are relative to it
	Account  string                // of the streams, as nodes name it
	Settings *cluster.ServerConfig // completed by the backend
	LeftOut  []string              // of the user's configuration, streams and consumers
	Objects  []workload.Object     // streams and consumers to create

	renamed []string // notes about former names
}

// Cluster is the system under test.
type Cluster struct {
	Line        int    // in the file
	Server      string `yaml:"server" doc:"a release (v2.15.3), a commit, a program, or a folder with a fork"`
	Size        int    `yaml:"size" words:"size" doc:"nodes: 1, 3 (default) or 5"`
	Config      string `yaml:"config" doc:"your nats-server configuration, adapted to the test"`
	Credentials string `yaml:"credentials" doc:"a user's file for the test clients, if accounts are in JWTs"`
	Account     string `yaml:"account" doc:"the account of streams and test clients, if the configuration has several"`
}

// Exported is a file that the nats command wrote.
type Exported struct {
	Line int    // in the file
	File string `yaml:",scalar"`
}

// Stream is a file from 'nats stream info --json', or the most common settings.
type Stream struct {
	Line      int      // in the file
	File      string   `yaml:",scalar"`
	Name      string   `yaml:"name" need:"true" doc:"the name of the stream"`
	Subjects  []string `yaml:"subjects" need:"true" doc:"the subjects that it stores"`
	Replicas  int      `yaml:"replicas" words:"size" doc:"copies of each message: 1, 3 (default) or 5"`
	Retention string   `yaml:"retention" words:"retention" doc:"when messages are deleted"`
	Storage   string   `yaml:"storage" words:"storage" doc:"where messages are kept"`
}

// Load is some test clients.
type Load struct {
	Line    int     // in the file
	Do      string  `yaml:"do" need:"true" words:"load" doc:"what the clients do"`
	To      string  `yaml:"to" need:"true" doc:"the stream or bucket; it is created unless 'streams' has it"`
	Rate    float64 `yaml:"rate" doc:"operations a second and client"`
	Clients int     `yaml:"clients" doc:"the number of clients"`
	Size    int     `yaml:"size" doc:"bytes of a message"`
	Repeat  float64 `yaml:"repeat" doc:"the share of messages that are published again"`
}

// App is the user's application.
type App struct {
	Line    int               // in the file
	Run     string            `yaml:"run" need:"true" doc:"a command line for sh, run in the folder of this file"`
	Env     map[string]string `yaml:"env" doc:"further variables; it also inherits yours"`
	Restart string            `yaml:"restart" words:"restart" doc:"when it is started again after its exit"`
	Health  string            `yaml:"health" doc:"a URL that must answer 2xx"`
}

// Fault is one fault, or several equal ones.
type Fault struct {
	Line   int            // in the file
	At     *time.Duration `yaml:"at" doc:"the time from the start of the faults"`
	Fault  string         `yaml:"fault" need:"true" words:"fault" doc:"the fault; 'chaos list --faults' explains them"`
	Target string         `yaml:"target" words:"target" doc:"n1, leader of ORDERS, meta leader, random, majority, all ..."`
	For    time.Duration  `yaml:"for" doc:"how long it is in force; default: 5s"`
	Then   string         `yaml:"then" words:"then" doc:"until the next fault: converged, or a duration"`
	Repeat int            `yaml:"repeat" doc:"how often it happens"`
}

// Random draws faults.
type Random struct {
	For    time.Duration `yaml:"for" need:"true" doc:"about how long faults are injected"`
	Faults []string      `yaml:"faults" words:"fault" doc:"default: kill, stop, pause, restart"`
}

// Checks are bounds. A zero value means the default.
type Checks struct {
	LostMessages     string        `yaml:"lost_messages" words:"lost" doc:"acknowledged messages that may be lost"`
	LongestWriteGap  time.Duration `yaml:"longest_write_gap" doc:"without an acknowledged publish; default: 25s"`
	Recovery         time.Duration `yaml:"recovery" doc:"until all replicas agree again; default: 60s"`
	AppFailures      int           `yaml:"app_failures" doc:"exits with an error; default: 0"`
	AppStart         string        `yaml:"app_start" words:"wait" doc:"until it connects, or any; default: 60s"`
	AppRecovery      string        `yaml:"app_recovery" words:"wait" doc:"until it works again, or any; default: 60s"`
	LongestAppGap    time.Duration `yaml:"longest_app_gap" doc:"without a success that the application reports"`
	LongestUnhealthy time.Duration `yaml:"longest_unhealthy" doc:"without a 2xx from the health URL"`
}

// vocabulary is the allowed words of a tag "words". pattern describes what is no fixed word.
type vocabulary struct {
	words   []string
	pattern string
}

func (v vocabulary) knows(s string) bool {
	return slices.Contains(v.words, s) || v.pattern != "" && matches(v.pattern, s)
}

const durationPattern = `^([0-9]+(\.[0-9]+)?(ns|us|ms|s|m|h))+$`

// vocabularies by the name that tags use.
func vocabularies() map[string]vocabulary {
	var names []string
	for _, f := range faults.Catalogue() {
		if f.Name != "wipe" { // needs a node that is stopped already
			names = append(names, f.Name)
		}
	}
	return map[string]vocabulary{
		"name":      {pattern: `^[a-z0-9][a-z0-9-]*$`},
		"size":      {words: []string{"1", "3", "5"}},
		"retention": {words: []string{"limits", "interest", "workqueue"}},
		"storage":   {words: []string{"file", "memory"}},
		"load":      {words: loadKinds()},
		"restart":   {words: []string{"always", "on-failure", "never"}},
		"fault":     {words: names},
		"target": {words: []string{"meta leader", "meta follower", "random", "majority", "minority", "all"},
			pattern: `^(n[1-5]( n[1-5])*|(leader|follower|replica|leader and a follower) of [^ ]+)$`},
		"then": {words: []string{"converged"}, pattern: durationPattern},
		"wait": {words: []string{unchecked}, pattern: durationPattern},
		"lost": {words: []string{"0", "any"}},
	}
}
