package compose

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/internal/app"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	clientPort  = "4222"
	monitorPort = "8222"
	// firstSparePort leads to the first node that has no service of its own.
	firstSparePort = 14222
)

// Project is a source that is checked for a test.
type Project struct {
	model    *types.Project
	settings app.Compose
	routes   []app.Route
	specs    []app.Spec

	variables []string // secret, for the environment of Compose

	tool       []string // the user's Compose
	relayImage string
}

// ForTest returns the applications with the services of the project. Its error names all that could touch
// the user's own data, one on each line. It needs no engine.
func (s *Source) ForTest(c app.Config, nodes []cluster.NodeID) (*app.Config, *Project, error) {
	p := &Project{model: s.WithServicesDisabled(c.Compose.Without...), settings: *c.Compose}
	errs := []error{p.findRoutes(nodes), p.findVariables()}
	for _, name := range c.Compose.Without {
		if _, ok := p.model.DisabledServices[name]; !ok {
			errs = append(errs, p.noService("without", name))
		}
	}
	if err := errors.Join(append(errs, p.refusals()...)...); err != nil {
		return nil, nil, err
	}
	settings := *c.Compose
	settings.Routes, settings.Hosts, settings.Project = p.routes, p.hosts(), p
	settings.Callers = p.callers()
	for _, name := range p.model.ServiceNames() {
		service := p.model.Services[name]
		if !p.isNATS(name) && service.GetScale() > 0 {
			p.specs = append(p.specs, p.withFreeName(p.spec(service)))
		}
		for _, port := range service.Ports {
			if _, err := strconv.Atoi(port.Published); err == nil && port.Protocol != "udp" {
				settings.Published = append(settings.Published,
					app.Port{Service: name, Target: fmt.Sprint(port.Target), Published: port.Published})
			}
		}
	}
	c.Compose, c.Specs = &settings, slices.Concat(c.Specs, p.specs)
	return &c, p, nil
}

func (p *Project) noService(key, name string) error {
	return fmt.Errorf("compose.%s: there is no service %s; the project has %s", key, name,
		strings.Join(p.model.ServiceNames(), ", "))
}

var serverImage = regexp.MustCompile(`(^|/)nats(-server)?(:[\w.-]*)?(@.*)?$`)

// findRoutes gives each NATS service a node in turn, and the first one all nodes that are left.
func (p *Project) findRoutes(nodes []cluster.NodeID) error {
	servers := p.settings.NATS
	if len(servers) == 0 {
		servers = slices.DeleteFunc(p.model.ServiceNames(), func(name string) bool {
			return !serverImage.MatchString(p.model.Services[name].Image)
		})
	}
	if len(servers) == 0 {
		return errors.New("no active service has the image nats: name the servers in 'compose.nats'")
	}
	for i, server := range servers {
		parts := append(strings.Split(server, ":"), "", "")
		r := app.Route{Service: parts[0], Port: cmp.Or(parts[1], clientPort), Monitor: cmp.Or(parts[2], monitorPort),
			Node: string(nodes[i%len(nodes)])}
		if _, ok := p.model.Services[r.Service]; !ok {
			return p.noService("nats", r.Service)
		}
		if !isPort(r.Port) || !isPort(r.Monitor) || r.Port == r.Monitor || p.isNATS(r.Service) {
			return fmt.Errorf("compose.nats: %q: name each server once, as SERVICE[:PORT[:MONITORING-PORT]]", server)
		}
		p.routes = append(p.routes, r)
	}
	for i, node := range nodes[min(len(servers), len(nodes)):] {
		p.routes = append(p.routes,
			app.Route{Service: p.routes[0].Service, Port: strconv.Itoa(firstSparePort + i), Node: string(node)})
	}
	return nil
}

func isPort(text string) bool {
	n, err := strconv.ParseUint(text, 10, 16)
	return err == nil && n > 0
}

func (p *Project) isNATS(service string) bool {
	return slices.ContainsFunc(p.routes, func(r app.Route) bool { return r.Service == service })
}

var notInName = regexp.MustCompile(`[^a-z0-9]+`)

func plainName(service string) string {
	return strings.Trim(notInName.ReplaceAllString(strings.ToLower(service), "-"), "-")
}

// withFreeName renames a service whose name is another target of faults already.
func (p *Project) withFreeName(spec app.Spec) app.Spec {
	taken := []string{string(faults.RoleAll)}
	for _, r := range p.routes {
		taken = append(taken, r.Node)
	}
	for _, other := range p.specs {
		taken = append(append(taken, other.Name), other.Names()...)
	}
	isTaken := func(name string) bool { return slices.Contains(taken, name) }
	for isTaken(spec.Name) || slices.ContainsFunc(spec.Names(), isTaken) {
		spec.Name += "-service"
	}
	return spec
}

func (p *Project) spec(s types.ServiceConfig) app.Spec {
	spec := app.Spec{Name: plainName(s.Name), Service: s.Name, Restart: "never"}
	spec.Instances = min(s.GetScale(), app.MaxInstances+1) // enough to be refused
	policy, attempts, _ := strings.Cut(s.Restart, ":")
	spec.MaxRestarts, _ = strconv.Atoi(attempts) // without a number there is no limit
	if s.Deploy != nil && s.Deploy.RestartPolicy != nil {
		policy = cmp.Or(s.Deploy.RestartPolicy.Condition, "any")
		if n := s.Deploy.RestartPolicy.MaxAttempts; n != nil {
			spec.MaxRestarts = int(*n)
		}
	}
	switch policy {
	case types.RestartPolicyAlways, types.RestartPolicyUnlessStopped, "any":
		spec.Restart = "always"
	case types.RestartPolicyOnFailure:
		spec.Restart = policy
	}
	spec.Optional = !slices.ContainsFunc(p.routes, func(r app.Route) bool {
		return uses(s, p.model.Services[r.Service], r.Port)
	})
	return spec
}

// Uses reports whether the files show that a service dials a server, at any port.
func (s *Source) Uses(service, server string) bool {
	return uses(s.Services[service], s.Services[server], `\d+`)
}

// uses reports whether a service has the address of a server, or is the project's own code and waits for it.
func uses(s, server types.ServiceConfig, port string) bool {
	_, waits := s.DependsOn[server.Name]
	texts := slices.Concat(slices.Collect(maps.Values(s.Environment.ToMapping())), s.Command, s.Entrypoint)
	return waits && s.Build != nil || slices.ContainsFunc(hostNames(server), func(host string) bool {
		address := regexp.MustCompile(fmt.Sprintf(`(^|[^\w.-])%[1]s:%[2]s\b|nats://%[1]s($|[\s,])`,
			regexp.QuoteMeta(host), port))
		return waits && slices.Contains(texts, host) || slices.ContainsFunc(texts, address.MatchString)
	})
}

func hostNames(s types.ServiceConfig) []string {
	names := []string{s.Name, s.ContainerName, s.Hostname}
	for _, n := range s.Networks {
		if n != nil {
			names = append(append(names, n.Aliases...), n.Ipv4Address)
		}
	}
	return slices.DeleteFunc(names, func(name string) bool { return name == "" })
}
