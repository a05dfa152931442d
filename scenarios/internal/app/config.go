package app

import (
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/app/drive"
	"github.com/unibus/unibus/sut/cluster"
)

// This file defines and validates the application part of a test plan. An application ([Spec]) runs as one or more
// instances. Setup steps run once at the start, drivers then send requests to give the application work, and verify
// commands look for the effects of those requests at the end. Applications, instances, nodes and these entries share
// one namespace, because faults and log files refer to them by name.

const (
	// DefaultName is the name of an application that the file does not name.
	DefaultName = "application"
	// MaxInstances limits the total number of instances. It also limits the total number of setup,
	// drive and verify entries.
	MaxInstances = 32
	// CheckDisabled disables [Checks.Start] or [Checks.Recovery] if it takes the place of the duration.
	CheckDisabled = "any"
)

// Config describes a plan's applications and how to drive and check them. It may contain secrets.
type Config struct {
	Specs   []Spec         `json:"specs"`
	Follows []history.Rule `json:"follows,omitempty"` // each message of one kind must lead to one of another
	Checks  Checks         `json:"checks,omitzero"`
	// Aim injects the default application faults (defaultfaults.go) before the plan's own steps.
	Aim bool `json:"aim,omitempty"`

	Compose *Compose     `json:"compose,omitempty"`
	Drive   []drive.Spec `json:"drive,omitempty"`
	Verify  []Verify     `json:"verify,omitempty"`
	Dir     string       `json:"dir,omitempty"` // working directory of setup, drive and verify commands

	SetupSteps []drive.Spec `json:"setup,omitempty"`

	Certificates []Certificate `json:"certificates,omitempty"`
	MapsUsers    bool          `json:"maps_users,omitempty"` // the servers map client certificates to users
}

// Spec describes one application. One of Run, Go and Service says how to start it.
type Spec struct {
	Name      string            `json:"name"`
	Run       string            `json:"run,omitempty"`     // a command line for sh
	Go        string            `json:"go,omitempty"`      // directory of a main package
	Program   string            `json:"program,omitempty"` // binary that [Config.Build] built from Go
	Args      []string          `json:"args,omitempty"`    // arguments for Program
	Dir       string            `json:"dir,omitempty"`
	Env       map[string]string `json:"env,omitempty"`
	Instances int               `json:"instances,omitempty"` // 0 means 1
	From      string            `json:"from,omitempty"`      // the cluster or node that it connects to
	Restart   string            `json:"restart,omitempty"`   // "always", "never"; otherwise on failure
	Health    string            `json:"health,omitempty"`    // a URL

	Service     string `json:"-"` // service name in the Compose project
	Optional    bool   `json:"-"` // need not connect: the Compose files do not show that it uses NATS
	MaxRestarts int    `json:"-"` // limit on restarts after failures; 0 means unlimited
}

// Checks holds the limits that the claims enforce. A zero value selects the default.
type Checks struct {
	Failures         int             `json:"failures,omitempty"`          // exits with an error that are tolerated
	Start            string          `json:"start,omitempty"`             // a duration, or [CheckDisabled]
	Recovery         string          `json:"recovery,omitempty"`          // a duration, or [CheckDisabled]
	LongestGap       faults.Duration `json:"longest_gap,omitempty"`       // without a successful operation
	LongestUnhealthy faults.Duration `json:"longest_unhealthy,omitempty"` // without a 2xx from the health URL
	Skip             []string        `json:"skip,omitempty"`              // claims to disable, from [TrafficClaimIDs]
	// Unjudged names the streams, consumers and applications that may go unchecked. An application in it may be idle.
	Unjudged []string `json:"unjudged,omitempty"`
}

func (c Checks) mayBeIdle(s Spec) bool { return slices.ContainsFunc(c.Unjudged, s.hasName) }

func (s Spec) hasName(name string) bool { return name != "" && (name == s.Name || name == s.Service) }

// Names returns the instance names: "shop" for a single instance, or "shop-1", "shop-2" and so on.
func (s Spec) Names() (names []string) {
	if s.Instances <= 1 {
		return []string{s.Name}
	}
	for i := range s.Instances {
		names = append(names, fmt.Sprintf("%s-%d", s.Name, i+1))
	}
	return names
}

// SelectInstances returns the names of the instances that target selects. A target is an instance, an
// application, a service, or "" or "all" for every instance. Any name is accepted while the Compose
// files are not loaded.
func (c Config) SelectInstances(target string) ([]string, error) {
	var all []string
	for _, s := range c.Specs {
		if s.hasName(target) {
			return s.Names(), nil
		}
		all = append(all, s.Names()...)
	}
	switch {
	case slices.Contains(all, target):
		return []string{target}, nil
	case target == "" || target == string(faults.RoleAll):
		return all, nil
	case c.Compose.notLoaded():
		return []string{target}, nil
	}
	return nil, fmt.Errorf("there is no application %s; the instances are %s", target, strings.Join(all, ", "))
}

// Check validates c against the cluster topology and returns the first error.
func (c Config) Check(top cluster.Topology) error {
	taken, instances := map[string]bool{string(faults.RoleAll): true}, 0
	for _, n := range top.Nodes() {
		taken[string(n.ID)] = true
	}
	for _, s := range c.Specs {
		if err := s.check(top); err != nil {
			return err
		}
		instances += max(s.Instances, 1)
		if instances > MaxInstances || s.Instances > MaxInstances { // the second test catches an overflow of the sum
			return fmt.Errorf("all applications together can have %d instances", MaxInstances)
		}
		// A single instance has the name of its application. Compact removes that duplicate.
		for _, name := range slices.Compact(append([]string{s.Name}, s.Names()...)) {
			if taken[name] {
				return fmt.Errorf("the name %s is taken: give each application a 'name' of its own", name)
			}
			taken[name] = true
		}
	}
	if err := c.checkEntries(taken); err != nil {
		return err
	}
	return c.checkPorts()
}

// checkEntries validates the setup, drive and verify entries, and adds their names to taken.
func (c Config) checkEntries(taken map[string]bool) error {
	check := func(name, service string) error {
		known := slices.ContainsFunc(c.Specs, func(s Spec) bool { return s.Service != "" && s.hasName(service) })
		switch {
		case len(c.Specs) == 0 && c.Compose == nil:
			return errors.New("setup, drive and verify are about an application, and the file has no 'app' or 'compose'")
		case len(c.setupAndDriveSpecs())+len(c.Verify) > MaxInstances:
			return fmt.Errorf("setup, drive and verify can have %d entries together", MaxInstances)
		case taken[name] || !validName.MatchString(name):
			return fmt.Errorf("%q is taken or is not a valid name: give the entry another 'name'", name)
		case service != "" && !known && !c.Compose.notLoaded():
			return fmt.Errorf("%s cannot run in %s: 'compose' starts no such service", name, service)
		}
		taken[name] = true
		return nil
	}
	// A setup step can save variables for later commands. saved holds the variables defined so far, which works
	// because c.setupAndDriveSpecs lists the setup steps before the drivers.
	saved := map[string]string{}
	for _, request := range c.setupAndDriveSpecs() {
		request.Saved = saved
		if err := check(request.Name, request.In); err != nil {
			return err
		}
		if err := request.Check(); err != nil {
			return err
		}
		if err := c.checkDestination(request); err != nil {
			return err
		}
		if err := c.checkCommand(request.Run, saved); err != nil {
			return err
		}
		if err := declareSaved(saved, request); err != nil {
			return err
		}
	}
	for _, verify := range c.Verify {
		if err := check(verify.Name, verify.In); err != nil {
			return err
		}
		if err := c.checkCommand(verify.Run, saved); err != nil {
			return err
		}
		if verify.Of != "" && !slices.ContainsFunc(c.Drive, func(d drive.Spec) bool { return d.Name == verify.Of }) {
			return fmt.Errorf("of: no driver has the name %s", verify.Of)
		}
	}
	return nil
}

// validName matches names that are safe to use in a log file's name.
var validName = regexp.MustCompile(`^[a-z0-9][a-z0-9-]{0,62}$`)

func (s Spec) check(top cluster.Topology) error {
	_, isNode := top.Node(cluster.NodeID(s.From))
	_, isCluster := top.Site(s.From)
	// The URL may contain ${INSTANCE}, for example in its port, where it would not parse. Any number does for
	// validation.
	health, err := url.Parse(strings.ReplaceAll(s.Health, "${INSTANCE}", "1"))
	switch {
	case !validName.MatchString(s.Name):
		return fmt.Errorf("%q cannot name an application: use up to 63 of a-z, 0-9 and -", s.Name)
	case (s.Run == "") == (s.Go == "") && s.Service == "":
		return errors.New(`app needs the key "run" (a command line for sh) or "go" (a main package), and not both`)
	case s.Run != "" && len(s.Args) > 0:
		return errors.New("args are for 'go': write them into 'run'")
	case s.Health != "" && (err != nil || !strings.HasPrefix(health.Scheme, "http")):
		return errors.New("health is not a URL such as http://127.0.0.1:8080/healthz")
	case s.From != "" && !isNode && !isCluster:
		return fmt.Errorf("from: there is no node and no cluster %s", s.From)
	}
	return nil
}

// minServers returns the smallest number of servers that any application is given.
//
// An application without From is given the nodes of all hubs, the clusters that are not leaf nodes.
func (c Config) minServers(top cluster.Topology) int {
	fewest := 0
	for _, hub := range top.Hubs() {
		fewest += len(hub.Members())
	}
	for _, s := range c.Specs {
		if site, _ := top.Site(s.From); s.From != "" {
			// From names a cluster (a site), or else a single node, in which case site is empty.
			fewest = min(fewest, max(len(site.Members()), 1))
		}
	}
	return fewest
}
