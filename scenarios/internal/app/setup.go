package app

import (
	"context"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/app/drive"
	"github.com/unibus/unibus/scenarios/internal/base/redact"
)

var (
	valueName = regexp.MustCompile(`^[A-Za-z_]\w{0,62}$`)
	// ofHarness matches the variables that commands get besides [ofInstance].
	ofHarness = regexp.MustCompile(
		`^(ID|NUMBER|PATH|PORT_\w+_\d+|COMPOSE_(FILE|PROJECT_NAME)|NATS_CA|SSL_CERT_FILE|NODE_EXTRA_CA_CERTS)$`)
	shellVariable = regexp.MustCompile(`\$\{(\w+)\}`)
	shellQuote    = regexp.MustCompile(`\\.|(?:^|\s)#.*|"(?:[^"\\]|\\(?s:.))*"|'[^']*'`)
)

func isReserved(name string) bool { return ofInstance.MatchString(name) || ofHarness.MatchString(name) }

// requests lists the steps of the setup, and then the drivers.
func (c Config) requests() []drive.Spec { return slices.Concat(c.SetupSteps, c.Drive) }

// declare adds a stand-in for each value that a step saves.
func declare(saved map[string]string, step drive.Spec) error {
	for _, name := range slices.Sorted(maps.Keys(step.Save)) {
		if !valueName.MatchString(name) || isReserved(name) {
			return fmt.Errorf("%q is taken, or is no name: save the value as one such as TOKEN", name)
		}
		saved[name] = "1"
	}
	return nil
}

// checkCommand finds a value of the setup that would not reach a command. The shell would say nothing.
func (c Config) checkCommand(line string, saved map[string]string) error {
	if len(c.SetupSteps) == 0 {
		return nil
	}
	for _, m := range shellVariable.FindAllStringSubmatch(line, -1) {
		_, inherited := os.LookupEnv(m[1])
		hides := func(quote string) bool { return quote[0] == '\'' && strings.Contains(quote, m[0]) }
		switch name := m[1]; {
		case saved[name] == "" && !inherited && !isReserved(name):
			return fmt.Errorf("${%[1]s} is not in your environment, and no earlier step of 'setup' saves it; "+
				"write $%[1]s for a variable of the shell or the service", name)
		case saved[name] != "" && slices.ContainsFunc(shellQuote.FindAllString(line, -1), hides):
			return fmt.Errorf("the shell does not replace ${%[1]s} between single quotes: use double quotes, "+
				"or $%[1]s for an inner shell", name)
		}
	}
	return nil
}

// runSetup takes the steps in their order, and then lets the drivers begin.
func (g *Guest) runSetup(ctx context.Context) error {
	limit, _ := allowed(g.Checks.Start)
	id, number := drive.SetupValues()
	for _, step := range g.SetupSteps {
		bounded, cancel := context.WithTimeout(ctx, limit)
		values, err := g.driver(step).Once(bounded, g.env, id, number)
		cancel()
		g.save(values)
		if err != nil {
			g.env.Recorder.Event(history.Event{Kind: "note", Name: setupFailed, Detail: step.Name})
			return g.untested("'%s' failed: %s%s. Correct 'setup'", step.Name, err.Error(), g.crashed())
		}
	}
	close(g.drivers.prepared)
	return nil
}

func (g *Guest) save(values map[string]string) {
	for _, name := range slices.Sorted(maps.Keys(values)) {
		g.drivers.saved[name] = values[name]
		g.secrets = append(g.secrets, redact.Secret{Name: name, Value: values[name]})
		if len(values[name]) < redact.Shortest {
			notExamined(g.env.Recorder, fmt.Sprintf("Whether the proof has the value %s: one of less than %d bytes "+
				"is not hidden.", name, redact.Shortest))
		}
	}
}

// Secrets tells the engine what to take out of the bundle.
func (g *Guest) Secrets() []redact.Secret { return g.secrets }

// environ has the saved values for a command. In its arguments every user of the machine could read them.
func (ds *drivers) environ() (all []string) {
	for name, value := range ds.saved {
		all = append(all, name+"="+value)
	}
	return all
}
