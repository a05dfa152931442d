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

// This file validates and runs the 'setup' steps, which prepare the application before the drivers
// start. A step can save values, such as a login token, for later steps, drivers and verify
// commands. Saved values are treated as secrets.
//
// The application is the user's program under test, and a Runner is its state during one run. Drivers are the load
// generators that give it work, and verify commands inspect its effects at the end.

var (
	valueName = regexp.MustCompile(`^[A-Za-z_]\w{0,62}$`)
	// harnessVariable matches the other names, besides [instanceVariable], that the harness sets.
	harnessVariable = regexp.MustCompile(
		`^(ID|NUMBER|PATH|PORT_\w+_\d+|COMPOSE_(FILE|PROJECT_NAME)|NATS_CA|SSL_CERT_FILE|NODE_EXTRA_CA_CERTS)$`)
	shellVariable = regexp.MustCompile(`\$\{(\w+)\}`)
	// shellQuote matches an escape, a comment or a quoted string. Matching all of them keeps an
	// apostrophe inside one from being read as an opening quote.
	shellQuote = regexp.MustCompile(`\\.|(?:^|\s)#.*|"(?:[^"\\]|\\(?s:.))*"|'[^']*'`)
)

func isReserved(name string) bool {
	return instanceVariable.MatchString(name) || harnessVariable.MatchString(name)
}

// setupAndDriveSpecs returns the setup steps followed by the drivers.
func (c Config) setupAndDriveSpecs() []drive.Spec { return slices.Concat(c.SetupSteps, c.Drive) }

// declareSaved validates the names that step saves, and adds a placeholder value for each to saved,
// so that later entries can be validated before any step has run.
func declareSaved(saved map[string]string, step drive.Spec) error {
	for _, name := range slices.Sorted(maps.Keys(step.Save)) {
		if !valueName.MatchString(name) || isReserved(name) {
			return fmt.Errorf("%q is taken or is not a valid name: use a name such as TOKEN", name)
		}
		saved[name] = "1"
	}
	return nil
}

// checkCommand returns an error if a command uses an undefined ${NAME}, or a saved value inside
// single quotes. The shell would report neither mistake.
func (c Config) checkCommand(line string, saved map[string]string) error {
	if len(c.SetupSteps) == 0 {
		return nil // nothing can be saved, so all variables are left to the shell
	}
	for _, m := range shellVariable.FindAllStringSubmatch(line, -1) {
		_, inherited := os.LookupEnv(m[1])
		// m[0] is the whole ${NAME}. hides reports whether quote is a single-quoted string that contains it.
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

// runSetup runs the setup steps in order, and then releases the drivers.
func (g *Runner) runSetup(ctx context.Context) error {
	limit, _ := parseLimit(g.Checks.Start) // the application's startup timeout also applies to each step
	id, number := drive.SetupValues()      // the values of ${ID} and ${NUMBER}
	for _, step := range g.SetupSteps {
		bounded, cancel := context.WithTimeout(ctx, limit)
		values, err := g.driver(step).RunSetupStep(bounded, g.env, id, number)
		cancel()
		g.saveValues(values) // even after an error, so that any values are redacted
		if err != nil {
			// This event tells Config.Claims to make no claims about the application.
			g.env.Recorder.Event(history.Event{Kind: "note", Name: setupFailed, Detail: step.Name})
			return g.abortUntested("'%s' failed: %s%s. Correct 'setup'", step.Name, err.Error(), g.crashSuffix())
		}
	}
	close(g.drivers.setupDone)
	return nil
}

// saveValues keeps values for later commands, and registers them as secrets. A value that is too short to redact may
// appear in the run's result (the proof), so the report says so.
func (g *Runner) saveValues(values map[string]string) {
	for _, name := range slices.Sorted(maps.Keys(values)) {
		g.drivers.saved[name] = values[name]
		g.secrets = append(g.secrets, redact.Secret{Name: name, Value: values[name]})
		if len(values[name]) < redact.MinSecretLength {
			notExamined(g.env.Recorder, fmt.Sprintf("Whether the saved value %s appears in the proof: values shorter "+
				"than %d bytes are not redacted.", name, redact.MinSecretLength))
		}
	}
}

// Secrets returns the saved values, which the engine redacts from the run's result files.
func (g *Runner) Secrets() []redact.Secret { return g.secrets }

// environ returns the saved values as environment variables for a command. As arguments, they would
// be visible to every user of the machine.
func (ds *drivers) environ() (all []string) {
	for name, value := range ds.saved {
		all = append(all, name+"="+value)
	}
	return all
}
