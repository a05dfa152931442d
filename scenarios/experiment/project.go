package experiment

import (
	"cmp"
	"fmt"
	"os"

	"github.com/unibus/unibus/scenarios/internal/app"
	"github.com/unibus/unibus/scenarios/internal/app/drive"
	"github.com/unibus/unibus/sut/cluster"
)

// This file defines the keys of an experiment file that describe a Compose project and the work for the
// application, and converts them to an [app.Config]. The struct tags define the format: "scalar" marks the key that
// a plain string stands for, "need" a required key, "words" names the set of allowed values, and "doc" is the help
// text.

// project is the user's Compose project.
type project struct {
	Line     int      // in the file
	File     string   `yaml:"file,scalar" doc:"a Compose file, or the folder in which you run Compose; default: ."`
	Files    []string `yaml:"files" doc:"several Compose files, as for -f"`
	Profiles []string `yaml:"profiles" doc:"the active profiles; default: COMPOSE_PROFILES"`
	NATS     []string `yaml:"nats" doc:"NATS services in node order, as SERVICE[:PORT[:MONITOR]]; default: by image"`
	Without  []string `yaml:"without" doc:"services that are not started"`
	Allow    []string `yaml:"allow" doc:"services, volumes and networks that may reach outside the test"`
	Outside  bool     `yaml:"outside" doc:"the services may reach this machine and the internet"`
}

// driver is an entry of 'drive': a source of requests that give the application work to do.
type driver struct {
	Line    int               // in the file
	Run     string            `yaml:"run,scalar" doc:"a program such as k6, or with ${ID} a command for each request"`
	HTTP    string            `yaml:"http" doc:"an HTTP request, such as POST http://api:8080/orders"`
	Publish string            `yaml:"publish" doc:"the subject to publish to"`
	Request string            `yaml:"request" doc:"a subject on which the application answers"`
	Body    string            `yaml:"body" doc:"the request body; ${ID} or ${NUMBER} inserts a unique value"`
	Headers map[string]string `yaml:"headers" doc:"HTTP or NATS headers; ${NAME} comes from your environment"`
	Rate    float64           `yaml:"rate" doc:"requests per second; default: 5"`
	In      string            `yaml:"in" doc:"the service in which 'run' runs; default: this machine"`
	Outside bool              `yaml:"outside" doc:"'http' is sent from this machine, even if it reaches your own stack"`
	Name    string            `yaml:"name" words:"name" doc:"the name to show in reports"`
}

// setupStep is an entry of 'setup': a request or command that runs once before the drivers start, such as a
// login.
type setupStep struct {
	Line    int               // in the file
	Run     string            `yaml:"run,scalar" doc:"a command line for sh"`
	HTTP    string            `yaml:"http" doc:"an HTTP request, such as POST http://api:8080/login"`
	Publish string            `yaml:"publish" doc:"the subject to publish to"`
	Request string            `yaml:"request" doc:"a subject on which the application answers"`
	Body    string            `yaml:"body" doc:"the request body; ${NAME} is a saved value or your variable"`
	Headers map[string]string `yaml:"headers" doc:"HTTP or NATS headers"`
	Save    map[string]string `yaml:"save" doc:"values for ${NAME}: field PATH, header NAME, cookie NAME or output"`
	In      string            `yaml:"in" doc:"the service in which 'run' runs; default: this machine"`
	Outside bool              `yaml:"outside" doc:"'http' is sent from this machine, even if it reaches your own stack"`
	Name    string            `yaml:"name" words:"name" doc:"the name to show in reports"`
}

// verifier is an entry of 'verify': a command that inspects the effects of the drivers' requests at the end of
// the run.
type verifier struct {
	Line   int    // in the file
	Run    string `yaml:"run,scalar" need:"true" doc:"a command line for sh that prints the unique values"`
	In     string `yaml:"in" doc:"the service in which the command runs; default: this machine"`
	Of     string `yaml:"of" doc:"the driver whose values the command prints; default: all drivers"`
	Expect string `yaml:"expect" words:"expect" doc:"how often each accepted request must appear; default: once"`
	Name   string `yaml:"name" words:"name" doc:"the name to show in reports"`
}

// composeConfig converts 'compose', and adds to problems if its files do not exist. It returns nil if the key is
// absent.
func (f *File) composeConfig(problems *Problems) *app.Compose {
	entry := f.Compose
	if entry == nil {
		return nil
	}
	c := &app.Compose{Profiles: entry.Profiles, NATS: entry.NATS, Without: entry.Without, Allow: entry.Allow,
		Outside: entry.Outside}
	names := entry.Files
	// Names are relative to the experiment's directory, so the empty default stands for that directory.
	if entry.File != "" || len(names) == 0 {
		names = append([]string{entry.File}, names...)
	}
	for _, name := range names {
		c.Files = append(c.Files, f.path(name))
		if _, err := os.Stat(f.path(name)); err != nil {
			problems.addAtLine(entry.Line, "compose: %v", err)
		}
	}
	return c
}

// addSetupDriveVerify adds the entries of 'setup', 'drive' and 'verify' to c. It validates c after each entry,
// so that an error can be attributed to that entry's line, and stops at the first error.
func (f *File) addSetupDriveVerify(problems *Problems, c *app.Config, topology cluster.Topology) {
	valid := func(line int) bool {
		err := c.Check(topology)
		if err != nil {
			problems.addAtLine(line, "%v", err)
		}
		return err == nil
	}
	for i, s := range f.Setup {
		c.Dir = f.path("") // commands run in the experiment's directory
		c.SetupSteps = append(c.SetupSteps, drive.Spec{Name: cmp.Or(s.Name, fmt.Sprint("setup-step-", i+1)), HTTP: s.HTTP,
			Publish: s.Publish, Request: s.Request, Run: s.Run, In: s.In, Body: s.Body, Headers: s.Headers, Save: s.Save,
			Outside: s.Outside})
		if !valid(s.Line) {
			return
		}
	}
	for i, d := range f.Drive {
		c.Drive = append(c.Drive, drive.Spec{Name: cmp.Or(d.Name, app.NumberedName("drive", i)), HTTP: d.HTTP,
			Publish: d.Publish, Request: d.Request, Run: d.Run, In: d.In, Body: d.Body, Headers: d.Headers, Rate: d.Rate,
			Outside: d.Outside})
		if d.Run != "" {
			c.Dir = f.path("")
		}
		if !valid(d.Line) {
			return
		}
	}
	for i, v := range f.Verify {
		c.Dir = f.path("")
		c.Verify = append(c.Verify,
			app.Verify{Name: cmp.Or(v.Name, app.NumberedName("verify", i)), Run: v.Run, In: v.In, Of: v.Of, Expect: v.Expect})
		if !valid(v.Line) {
			return
		}
	}
}
