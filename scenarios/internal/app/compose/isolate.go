package compose

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v3"

	"github.com/unibus/unibus/docker"
)

// gateway is the service through which the harness reaches all others.
const gateway = "chaos-gateway"

// isolate returns the project as a test runs it, and the bind mounts that must be copied for that. All
// that it creates has the labels.
func (p *Project) isolate(labels map[string]string) (*types.Project, []bindCopy) {
	m := p.model.WithServicesDisabled() // a deep copy
	images := p.builtImages()
	for name, s := range m.Services {
		if p.isNATS(name) {
			s = p.standIn(s)
		}
		p.isolateService(&s, images)
		m.Services[name] = s
	}
	m = m.WithoutUnnecessaryResources()
	m.Name, m.Extensions, m.Jobs = "", nil, nil
	way := p.relay()
	way.Networks = map[string]*types.ServiceNetworkConfig{}
	for name, n := range m.Networks {
		way.Networks[name] = nil
		if !n.External {
			m.Networks[name] = p.isolateNetwork(name, n, labels)
		}
	}
	copies := replaceBinds(m, &way)
	m.Services[gateway] = way
	for name, v := range m.Volumes {
		if !v.External {
			v.Name, v.Labels = "", labels
			m.Volumes[name] = v
		}
	}
	for name, s := range m.Services {
		for key, value := range labels {
			s.Labels = s.Labels.Add(key, value)
		}
		m.Services[name] = s
	}
	return m, copies
}

func (p *Project) relay(ports ...string) (s types.ServiceConfig) {
	s.Image, s.Command, s.StdinOpen = p.relayImage, append([]string{"/pause", "relay"}, ports...), true
	s.Logging = &types.LoggingConfig{Driver: "none"} // its output is the user's traffic
	return s
}

// standIn has the names, addresses and ports of a NATS service.
func (p *Project) standIn(server types.ServiceConfig) types.ServiceConfig {
	var ports []string
	for _, r := range p.routes {
		if r.Service == server.Name {
			ports = append(ports, r.Port, r.Monitor)
		}
	}
	s := p.relay(slices.DeleteFunc(ports, func(port string) bool { return port == "" })...)
	s.Name, s.ContainerName, s.Hostname = server.Name, server.ContainerName, server.Hostname
	s.Networks, s.NetworkMode, s.DomainName = server.Networks, server.NetworkMode, server.DomainName
	return s
}

func (p *Project) isolateService(s *types.ServiceConfig, images map[string]string) {
	for name, n := range s.Networks {
		n = cmp.Or(n, &types.ServiceNetworkConfig{})
		alias := p.containerName(*s)
		if !slices.Contains(n.Aliases, alias) {
			n.Aliases = append(n.Aliases, alias)
		}
		s.Networks[name] = n
	}
	s.ContainerName, s.Ports, s.Profiles, s.Develop, s.Attach = "", nil, nil, nil, nil
	s.EnvFiles, s.LabelFiles = nil, nil // they are resolved
	if p.isNATS(s.Name) {
		return
	}
	if len(p.settings.Allow) == 0 { // the user's running proxy would send requests to a service with its labels
		s.Labels = nil
	}
	s.Restart, s.Logging = "", &types.LoggingConfig{Driver: "json-file"} // the harness restarts it, and reads its log
	if s.Deploy != nil {
		s.Deploy.RestartPolicy = nil
	}
	for name, d := range s.DependsOn {
		if _, active := p.model.Services[name]; p.isNATS(name) || !active && !d.Required {
			delete(s.DependsOn, name) // the cluster is ready before any service starts
		}
	}
	s.Image = cmp.Or(images[s.Image], s.Image)
	if s.Build != nil {
		s.Image, s.PullPolicy, s.Build.Tags, s.Build.CacheTo = imageName(*s), "", nil, nil
		s.Build.Labels = s.Build.Labels.Add(docker.LabelProject, "1")
	}
}

// containerName is that of a service in the user's own stack.
func (p *Project) containerName(s types.ServiceConfig) string {
	return cmp.Or(s.ContainerName, fmt.Sprintf("%s-%s-1", p.model.Name, s.Name))
}

// imageName is the test's own tag for what a service builds.
func imageName(s types.ServiceConfig) string {
	build, _ := json.Marshal(s.Build) // plain values
	return fmt.Sprintf("unibus-chaos/app-%s:%.6x", plainName(s.Name), sha256.Sum256(build))
}

// builtImages maps the user's tags of built images to those of the test. Other services may run them.
func (p *Project) builtImages() map[string]string {
	images := map[string]string{}
	for _, name := range p.model.ServiceNames() {
		if s := p.model.Services[name]; s.Build != nil && !p.isNATS(name) {
			images[cmp.Or(s.Image, p.model.Name+"-"+name)] = imageName(s)
		}
	}
	return images
}

func (p *Project) isolateNetwork(name string, n types.NetworkConfig, labels map[string]string) types.NetworkConfig {
	n.Name, n.Labels = "", labels
	if networkRisk(n) != "" { // the experiment allows it
		return n
	}
	fixed := slices.ContainsFunc(p.model.ServiceNames(), func(service string) bool {
		on := p.model.Services[service].Networks[name]
		return on != nil && on.Ipv4Address+on.Ipv6Address != ""
	})
	if !fixed { // the running stack has that subnet
		n.Ipam, n.EnableIPv6 = types.IPAMConfig{}, nil
	}
	n.DriverOpts = nil
	if !p.settings.Outside { // without an address on the bridge, the host cannot be reached either
		n.Internal, n.DriverOpts = true, types.Options{"com.docker.network.bridge.inhibit_ipv4": "true"}
	}
	return n
}

// render writes a file that Compose 1.29 reads too.
func render(m *types.Project) ([]byte, error) {
	var doc yaml.Node
	if err := doc.Encode(m); err != nil {
		return nil, fmt.Errorf("write the test's Compose file: %w", err)
	}
	remove(&doc, "services", "*", "depends_on", "*", "required")
	remove(&doc, "services", "*", "depends_on", "*", "restart")
	remove(&doc, "services", "*", "healthcheck", "start_interval")
	remove(&doc, "services", "*", "volumes", "*", "bind", "create_host_path")
	text, err := yaml.Marshal(&doc)
	return bytes.ReplaceAll(text, []byte("$"), []byte("$$")), err // the variables are replaced already
}

// remove deletes the key at the end of a path, in which * is any key or item.
func remove(n *yaml.Node, path ...string) {
	for i, child := range n.Content {
		switch {
		case n.Kind == yaml.MappingNode && (i%2 == 0 || path[0] != "*" && n.Content[i-1].Value != path[0]):
		case len(path) > 1:
			remove(child, path[1:]...)
		case n.Kind == yaml.MappingNode:
			n.Content = slices.Delete(n.Content, i-1, i+1)
			return
		}
	}
}
