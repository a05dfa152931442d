package experiment

import (
	"cmp"
	"fmt"
	"os"
	"slices"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/app"
	"github.com/unibus/unibus/scenarios/internal/app/tap"
	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/cluster"
)

const maxRules = 50

// App is one of the user's applications.
type App struct {
	Line    int               // in the file
	Run     string            `yaml:"run" doc:"a command line for sh"`
	Env     map[string]string `yaml:"env" doc:"environment variables, added to your own"`
	Restart string            `yaml:"restart" words:"restart" doc:"the restart policy; default: on-failure"`
	Health  string            `yaml:"health" doc:"a URL that must answer 2xx"`

	Name      string   `yaml:"name" words:"name" doc:"the name for reports and fault targets; default: application"`
	Go        string   `yaml:"go" doc:"instead of 'run': the folder of a Go main package, which can also be simulated"`
	Args      []string `yaml:"args" doc:"the arguments of the Go program"`
	Dir       string   `yaml:"dir" doc:"the working directory; default: the folder of this file"`
	Instances int      `yaml:"instances" doc:"the number of instances; default: 1"`
	From      string   `yaml:"from" doc:"the cluster or node to connect to; default: all nodes except leafs"`
}

// rule says what follows what in the applications.
type rule struct {
	Line    int    // in the file
	Each    string `yaml:"each" need:"true" doc:"the subject of the causes: messages that the application consumes"`
	LeadsTo string `yaml:"leads_to" need:"true" doc:"the subject of the effect that each cause must have"`
	By      string `yaml:"by" need:"true" doc:"the value that both share: a JSON field, header NAME, token N or payload"`
	As      string `yaml:"as" doc:"where the effect has the shared value; default: the same place as the cause"`
	OrMore  bool   `yaml:"or_more" doc:"a cause may have several effects"`
}

func (r rule) rule() history.Rule {
	return history.Rule{Each: r.Each, LeadsTo: r.LeadsTo, By: r.By, As: r.As, OrMore: r.OrMore}
}

// applications returns nil if the file has none.
func (f *File) applications(p *Problems, top cluster.Topology) *app.Config {
	all := f.Apps
	if f.App != nil {
		all = append([]App{*f.App}, all...)
	}
	c := &app.Config{Aim: f.Aim == nil || *f.Aim, Checks: app.Checks{
		Failures: f.Checks.AppFailures, Skip: f.Checks.AppSkip, Unjudged: f.Checks.Unjudged,
		Start: spelling.WithoutDays(f.Checks.AppStart), Recovery: spelling.WithoutDays(f.Checks.AppRecovery),
		LongestGap: faults.Duration(f.Checks.LongestAppGap), LongestUnhealthy: faults.Duration(f.Checks.LongestUnhealthy),
	}, Compose: f.composeConfig(p), Certificates: f.certificates, MapsUsers: f.mapsUsers}
	none := len(all) == 0 && c.Compose == nil
	for i, r := range f.Follows {
		switch err := tap.CheckRule(r.rule()); {
		case none:
			p.addAtLine(r.Line, "follows is about an application, and the file has no 'app'")
		case i == maxRules:
			p.addAtLine(r.Line, "follows has %d rules, and the limit is %d", len(f.Follows), maxRules)
		case err != nil:
			p.addAtLine(r.Line, "%v", err)
		}
		c.Follows = append(c.Follows, r.rule())
	}
	for _, a := range all {
		c.Specs = append(c.Specs, f.spec(p, a))
		if err := c.Check(top); err != nil {
			p.addAtLine(a.Line, "%v", err)
			return c
		}
	}
	f.addSetupDriveVerify(p, c, top)
	if none {
		return nil
	}
	return c
}

func (f *File) spec(p *Problems, a App) app.Spec {
	s := app.Spec{Name: cmp.Or(a.Name, app.DefaultName), Run: a.Run, Args: a.Args, Dir: f.path(a.Dir), Env: a.Env,
		Instances: a.Instances, From: a.From, Restart: a.Restart, Health: a.Health}
	if a.Go != "" {
		s.Go = resolvePath(s.Dir, a.Go)
	}
	for _, dir := range slices.Compact([]string{s.Dir, cmp.Or(s.Go, s.Dir)}) {
		if info, err := os.Stat(dir); err != nil || !info.IsDir() {
			p.addAtLine(a.Line, "%s is not a folder", dir)
		}
	}
	return s
}

// appTargetError explains a fault for nodes whose target is an application.
func (f *File) appTargetError(x Fault, top cluster.Topology) error {
	if c := f.applications(&Problems{}, top); c != nil && c.Check(top) == nil {
		if _, err := c.SelectInstances(x.Target); err == nil && c.Compose == nil || x.Target == "app" {
			return fmt.Errorf("%s cannot hit an application: use kill-app, stop-app, pause-app or cut-app", x.Fault)
		}
	}
	return nil
}
