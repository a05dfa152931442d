package discover

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/mattn/go-shellwords"
	"golang.org/x/mod/semver"

	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/cluster/program"
)

// This file works out how nats-server runs in a container (its release, flags, environment and configuration
// files) and translates the container's paths into paths on this machine. Compose and Kubernetes share this
// code.
//
// The result goes into a Draft: the experiment file that 'chaos init' is writing, with a report of notes on what
// was guessed or left out.

const (
	maxReplicas = 100 // the most replicas read from one service; a test allows fewer
	// oldestRelease is the oldest nats-server release that the harness supports.
	oldestRelease = "v2.9.0"
	extraArgs     = "NATS_EXTRA_ARGS" // additional flags in Bitnami's image
)

var (
	serverImage = regexp.MustCompile(`(?:^|/)nats(?:-server)?(?::([\w.-]*))?(?:@.*)?$`)
	versionTag  = regexp.MustCompile(`^v?(\d+\.\d+)(\.\d+(?:-(?:RC|preview)\.\d+)?)?`)
	// imageConfigs are where the official images and Bitnami's have their configuration.
	imageConfigs = []string{"/etc/nats/nats-server.conf", "/nats-server.conf", "/bitnami/nats/conf/nats-server.conf",
		"/opt/bitnami/nats/conf/nats-server.conf"}
	// placementFlags set a server's addresses and name. They are dropped because the test assigns its own.
	placementFlags = strings.Fields(`a addr net ms https_port n name server_name
		cluster cluster_listen cluster_advertise client_advertise`)
)

// container is the common form of a Compose service and a Kubernetes container.
type container struct {
	name, image, workdir string
	command              []string // includes the entrypoint, if it is known
	env                  map[string]string
	mounts               []mount        // later mounts shadow earlier ones
	unsetVars            unsetVariables // the variables that have no value yet
	// opaqueSteps holds the text of the image's build steps whose result is unknown; see imagefiles.go.
	opaqueSteps []string
}

// mount is a file or directory at target in a container. It is backed by the path source on this machine or, if
// source is empty, by inline content.
type mount struct {
	target, source, content string
}

// abs resolves a path against the container's working directory.
func (c container) abs(name string) string {
	if path.IsAbs(name) {
		return path.Clean(name)
	}
	return path.Join("/", c.workdir, name)
}

// lookupFile returns the source or content of the file that the container sees at the path name.
func (c container) lookupFile(name string) (mount, bool) {
	for _, m := range slices.Backward(c.mounts) {
		below := relativeTo(m.target, c.abs(name))
		if m.source == "" && below == "." {
			return m, true
		}
		if source := filepath.Join(m.source, below); m.source != "" && filepath.IsLocal(below) && isFile(source) {
			return mount{source: source}, true
		}
	}
	return mount{}, false
}

// expectedFile is like [container.lookupFile], but for a missing file under a mount it returns the path at which the
// user must create the file.
func (c container) expectedFile(name string) (mount, bool) {
	if name == "" {
		return mount{}, false
	}
	if m, ok := c.lookupFile(name); ok {
		return m, ok
	}
	for _, m := range slices.Backward(c.mounts) {
		if m.source != "" && !isFile(m.source) && isBelow(m.target, c.abs(name)) {
			return mount{source: filepath.Join(m.source, relativeTo(m.target, c.abs(name)))}, true
		}
	}
	return mount{}, false
}

func (c container) isServer() bool {
	return serverImage.MatchString(c.image) || len(c.command) > 0 && path.Base(c.command[0]) == "nats-server"
}

// shellScript returns SCRIPT from a command such as 'sh -c SCRIPT', or "" for any other command.
func shellScript(command []string) string {
	if len(command) < 3 || !strings.HasSuffix(command[0], "sh") || !strings.HasSuffix(command[1], "c") {
		return ""
	}
	return command[2]
}

// serverCall matches a shell line that starts nats-server, and captures its arguments.
var serverCall = regexp.MustCompile(`(?m)(?:^|[\s/;&])nats-server(?:[ \t]+(.*))?$`)

// serverArgs returns the arguments that nats-server receives in c. It strips the entrypoint and any wrappers,
// and extracts the arguments from a shell script if there is one.
func (d *Draft) serverArgs(c container) []string {
	parser := shellwords.Parser{ParseEnv: true, Getenv: c.expandVariable}
	// Flags shape the experiment, so unset variables in them get assumed values now.
	words := c.substituteAssumed(c.command)
	line := cmp.Or(c.unsetVars.envWithRefs[extraArgs], c.env[extraArgs])
	if call := serverCall.FindStringSubmatch(strings.ReplaceAll(shellScript(c.command), "\\\n", " ")); call != nil {
		d.note(Guessed, "the flags of %s, from its shell script; the rest of the script is not run", c.name)
		words, line = nil, call[1]
	}
	// Drop the words before the first flag: the program and its wrappers.
	for ; len(words) > 0 && !strings.HasPrefix(words[0], "-"); words = words[1:] {
		if name := path.Base(words[0]); name != "nats-server" && name != "docker-entrypoint.sh" {
			d.note(LeftOut, "the wrapper command %s of %s: the test starts nats-server directly", c.command[0], c.name)
		}
		if shellScript(words) != "" {
			return nil // what follows belongs to a shell, not to nats-server
		}
	}
	more, err := parser.Parse(line)
	if err != nil {
		d.note(ToDo, "copy the nats-server flags of %s to 'cluster.args'; they could not be parsed: %v", c.name, err)
	}
	return slices.Concat(words, c.substituteAssumed(more))
}

// serverIn returns the server that runs in c and is reachable at hosts. Flags that the test controls are
// removed from the server's arguments, and recorded in its fields where they matter.
func (d *Draft) serverIn(c container, hosts ...string) *server {
	s := &server{name: c.name, hosts: hosts, args: d.serverArgs(c), env: maps.Clone(c.env)}
	s.release = d.releaseOf(c.image)
	config := d.configPath(c, s.cutFlag("c", "config")) // cutFlag removes the flag from s.args, and returns its value
	d.cutPlacementFlags(s)
	s.args = withoutEmpty(s.args)
	if config != "" {
		d.findConfig(s, c, c.abs(config))
	}
	if !s.configUnreadable { // otherwise the report already asks for the file
		d.noteOpaqueSteps(c, config)
	}
	d.dropUnusedVariables(s)
	// Flags take precedence over the configuration file, which s.configValue reads.
	s.port = cmp.Or(s.port, s.configValue("port"), portOf(s.configValue("listen")))
	s.monitorPort = cmp.Or(s.monitorPort, s.configValue("http_port"), s.configValue("monitor_port"),
		portOf(s.configValue("http")))
	s.certificate = d.certificateOf(*s, c)
	return s
}

// configPath returns the path in c of the configuration file that the server reads, or "". fromFlag is the value of
// -c. It notes each file that is mounted at a usual place but not read, unless the configuration is already known.
func (d *Draft) configPath(c container, fromFlag string) string {
	if fromFlag != "" {
		return fromFlag
	}
	for _, name := range imageConfigs {
		if _, mounted := c.lookupFile(name); !mounted {
			continue
		}
		if len(c.command) == 0 && c.readsConfig(name) {
			return name
		}
		d.note(LeftOut, "%s of %s: its image and command do not read that path, so the server ignores it in "+
			"production too; add '-c %[1]s'", name, c.name)
	}
	return ""
}

// cutPlacementFlags removes the flags for names, addresses, routes and the store from s.args, because the test assigns
// its own. It keeps in the fields of s the values that describe the deployment.
func (d *Draft) cutPlacementFlags(s *server) {
	s.cluster = s.cutFlag("cluster_name") // needs no note, because the experiment keeps the name
	argsBefore := len(s.args)
	s.storeDir = s.cutFlag("sd", "store_dir")
	s.port = s.cutFlag("p", "port")
	s.monitorPort = s.cutFlag("m", "http_port")
	if routes := s.cutFlag("routes"); routes != "" {
		s.routes = hostsOf(strings.Split(routes, ","))
	}
	s.cutFlag(placementFlags...)
	if len(s.args) < argsBefore {
		d.note(LeftOut, "nats-server flags for addresses, routes, server names and the store directory: the test sets "+
			"its own")
	}
}

// certificateOf returns the local paths of the server's TLS files. s is a copy, so the server keeps its TLS flags.
func (d *Draft) certificateOf(s server, c container) certificate {
	file := func(flag, key string) string {
		if m, _ := c.expectedFile(cmp.Or(s.cutFlag(flag), s.configValue("tls", key))); m.source != "" {
			return d.rel(m.source)
		}
		return ""
	}
	return certificate{
		Cert: file("tlscert", "cert_file"), Key: file("tlskey", "key_file"), CA: file("tlscacert", "ca_file"),
	}
}

func portOf(address string) string { return address[strings.LastIndex(address, ":")+1:] }

// readsConfig reports whether the image's default command reads name, which is one of [imageConfigs].
func (c container) readsConfig(name string) bool {
	switch {
	case strings.Contains(c.image, "bitnami"):
		return strings.Contains(name, "/bitnami/")
	case strings.Contains(c.image, "alpine"):
		return name == "/etc/nats/nats-server.conf"
	}
	return name == "/nats-server.conf"
}

// findConfig sets s.config to the local counterpart of the container path config. It does so even if the file
// is missing, so that the experiment cannot run without it. An image's unmodified default configuration is
// ignored.
func (d *Draft) findConfig(s *server, c container, config string) {
	switch _, ok := c.expectedFile(config); {
	case ok:
		d.readMounted(s, c, config)
	case !slices.Contains(imageConfigs, config):
		s.config = strings.TrimSuffix(d.path, filepath.Ext(d.path)) + "." + path.Base(c.name) + ".conf"
		if err := s.parse(); err != nil && !isFile(s.config) {
			d.noteMissingInput("%s is only in the container of %s: copy it to %s", config, c.name, s.config)
			d.unloadable = true // the experiment cannot be loaded until then
		}
	}
	s.configUnreadable = s.config != "" && s.parsed.Settings == nil
	if s.configUnreadable {
		d.note(Guessed, "one cluster and the usual ports for servers whose configuration cannot be read")
		d.provisional = true // the next 'chaos init' may replace this draft
	}
}

// readMounted reads the configuration that the container sees at the path config. It sets s.config to the user's own
// file if its includes resolve to the same files here as in the container, and otherwise to a generated copy of the
// container's layout. For example, with the mounts ./bus.conf:/c/bus.conf and ./made/u:/c/users.conf, the line
// "include users.conf" means ./made/u in the container, but ./users.conf here.
func (d *Draft) readMounted(s *server, c container, config string) {
	m, _ := c.expectedFile(config)
	if m.source == "" { // inline content
		d.recreateMounts(s, c, config)
		return
	}
	// mountedFromElsewhere reports whether the container sees another file at the place of a local include.
	mountedFromElsewhere := func(file string) bool {
		inside, ok := c.expectedFile(path.Join(path.Dir(config), relativeTo(filepath.Dir(m.source), file)))
		return ok && inside.source != file
	}
	s.config = m.source
	switch missing, isMissing := errors.AsType[*fs.PathError](s.parse()); {
	case isMissing && (missing.Path == m.source || !mountedFromElsewhere(missing.Path)):
		d.noteMissingFile(missing.Path)
	case isMissing || slices.ContainsFunc(s.parsed.Includes, mountedFromElsewhere):
		d.recreateMounts(s, c, config)
	}
}

// recreateMounts lays out the configuration and its includes as the container sees them, in the directory of generated
// files next to the experiment. It parses repeatedly, each time linking or writing the file that the parser failed to
// open.
func (d *Draft) recreateMounts(s *server, c container, config string) {
	root := d.supportDir.path(c.name)
	s.config = filepath.Join(root, config)
	for tried := map[string]bool{}; ; {
		missing, ok := errors.AsType[*fs.PathError](s.parse())
		if !ok || tried[missing.Path] {
			return // done; any remaining error is reported when the experiment is checked
		}
		tried[missing.Path] = true
		name := strings.TrimPrefix(missing.Path, root)
		switch m, ok := c.expectedFile(name); {
		case !ok:
		case m.source != "":
			d.supportDir.link(c.name+name, m.source)
			d.noteMissingFile(m.source)
		case secretWord.MatchString(m.content) || urlSecret.MatchString(m.content):
			d.supportDir.writeSecret(c.name+name, m.content)
		default:
			d.supportDir.write(c.name+name, m.content)
		}
	}
}

// dropUnusedVariables removes from s.env the variables that neither the configuration nor another variable
// refers to.
func (d *Draft) dropUnusedVariables(s *server) {
	texts := slices.Collect(maps.Values(s.env))
	for _, file := range append(s.parsed.Includes, s.config) {
		text, _ := spelling.ReadFile(file, maxFileBytes) // an unreadable file uses no variables
		texts = append(texts, string(text))
	}
	var unused []string
	all := strings.Join(texts, "\n")
	for _, name := range slices.Sorted(maps.Keys(s.env)) {
		if !strings.Contains(all, "$"+name) {
			delete(s.env, name)
			unused = append(unused, name)
		}
	}
	// Two are not worth a note: POD_NAME is routine in Kubernetes, and extraArgs has become flags.
	unused = slices.DeleteFunc(unused, func(name string) bool { return name == "POD_NAME" || name == extraArgs })
	if len(unused) > 0 {
		d.note(LeftOut, "environment variables that no server configuration uses: %s", listNames(unused))
	}
}

// releaseOf returns the nats-server release for an image, guessing if the tag is not a full version.
func (d *Draft) releaseOf(image string) string {
	// For the tag 2.10.22, version[1] is "2.10" and version[2] is ".22". For the tag 2.10, version[2] is "".
	var version []string
	if m := serverImage.FindStringSubmatch(image); m != nil {
		version = versionTag.FindStringSubmatch(m[1])
	}
	switch {
	case version == nil:
		d.note(Guessed, "nats-server %s for the image %s, whose tag names no release", program.LatestServer, image)
		return program.LatestServer
	case version[2] != "" || semver.Compare("v"+version[1], oldestRelease) < 0:
		return d.supportedRelease("v" + version[1] + version[2])
	}
	release := d.latestPatch("v" + version[1])
	d.note(Guessed, "nats-server %s for the image %s", release, image)
	return release
}

// latestPatch returns the newest release of a minor version such as v2.10, or its .0 release if none is listed.
func (d *Draft) latestPatch(line string) string {
	if line == semver.MajorMinor(program.LatestServer) {
		return program.LatestServer
	}
	releases, err := d.Releases()
	if err != nil {
		d.note(NotFound, "the list of nats-server releases; set 'cluster.server' to the release that you run")
	}
	for _, release := range slices.Backward(releases) {
		if semver.MajorMinor(release) == line {
			return release
		}
	}
	return line + ".0"
}

// supportedRelease returns release, or the latest release if release is too old for the harness.
func (d *Draft) supportedRelease(release string) string {
	if semver.Compare(release, oldestRelease) >= 0 {
		return release
	}
	d.note(LeftOut, "nats-server %s: the oldest supported release is %s, so the test uses %s",
		release, oldestRelease, program.LatestServer)
	return program.LatestServer
}
