package discover

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/mod/semver"

	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/cluster/natsconf"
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

	// The configurations that the official images read by default. scratchConfig is relative to the working directory.
	alpineConfig  = "/etc/nats/nats-server.conf"
	scratchConfig = "nats-server.conf"
)

var (
	serverImage = regexp.MustCompile(`(?:^|/)nats(?:-server)?(?::([\w.-]*))?(?:@.*)?$`)
	versionTag  = regexp.MustCompile(`^v?(\d+\.\d+)(\.\d+(?:-(?:RC|preview)\.\d+)?)?`)
	// imageConfigs are where the official images and Bitnami's have their configuration.
	imageConfigs = []string{alpineConfig, "/" + scratchConfig, "/bitnami/nats/conf/nats-server.conf",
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

	files    *imageFiles       // the files below the mounts; nil unless the image was read
	imageEnv map[string]string // the part of env that the image sets
	imageErr error             // why the image was not read; nil for a stock image
}

// mount is a file or directory at target in a container. It is backed by the path source on this machine or, if
// source is empty, by inline content. A file from an image has no target.
type mount struct {
	target, source, content string
	// opaque marks a mount whose content exists only at run time, such as a named volume. It has only a target.
	opaque bool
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
		switch source := filepath.Join(m.source, below); {
		case !filepath.IsLocal(below):
		case m.opaque:
			return mount{}, false
		case m.source == "" && below == ".":
			return m, true
		case m.source != "": // it hides the image's files, even if it lacks this one
			return mount{source: source}, isFile(source)
		}
	}
	return c.files.lookup(c.abs(name))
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
		if m.opaque && isBelow(m.target, c.abs(name)) {
			break
		}
		if m.source != "" && !isFile(m.source) && isBelow(m.target, c.abs(name)) {
			return mount{source: filepath.Join(m.source, relativeTo(m.target, c.abs(name)))}, true
		}
	}
	return mount{}, false
}

func (c container) isServer() bool {
	return serverImage.MatchString(c.image) || startsServer(c.command)
}

// serverIn returns the server that runs in c and is reachable at hosts. Flags that the test controls are
// removed from the server's arguments, and recorded in its fields where they matter.
func (d *Draft) serverIn(c container, hosts ...string) *server {
	command := d.serverCommandOf(c)
	s := &server{name: c.name, hosts: hosts, args: command.args, env: maps.Clone(c.env)}
	if command.release != "" {
		s.release = d.supportedRelease(command.release)
	} else {
		s.release = d.releaseOf(c.image)
	}
	fromFlag := s.cutFlag("c", "config") // cutFlag removes the flag from s.args, and returns its value
	d.cutPlacementFlags(s)
	s.args = withoutEmpty(s.args)
	switch {
	case c.imageErr != nil:
		d.askForConfig(s, fmt.Sprintf("its image cannot be read: %v", c.imageErr))
	case command.unknown != "":
		d.askForConfig(s, command.unknown)
	default:
		if config := d.configPath(c, fromFlag); config != "" {
			d.findConfig(s, c, c.abs(config))
		}
	}
	s.configUnreadable = s.config != "" && s.parsed.Settings == nil
	if s.configUnreadable {
		d.note(Guessed, "one cluster and the usual ports for servers whose configuration cannot be read")
		d.provisional = true // the next 'chaos init' may replace this draft
	}
	d.dropUnusedVariables(s, c.imageEnv)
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
	isBitnami := strings.Contains(c.image, "bitnami")
	runsStockCommand := len(c.command) == 0 && c.files == nil
	config := ""
	if runsStockCommand && !isBitnami {
		config = c.abs(scratchConfig)
		if isAlpine(c.image) {
			config = alpineConfig
		}
	}
	for _, name := range imageConfigs {
		m, found := c.lookupFile(name)
		isStockFile := c.files != nil && m.source == "" && m.target == ""
		if !found || isStockFile {
			continue
		}
		if name == config || runsStockCommand && isBitnami && strings.Contains(name, "/bitnami/") {
			return name
		}
		d.note(LeftOut, "%s of %s: its image and command do not read that path, so the server ignores it in "+
			"production too; add '-c %[1]s'", name, c.name)
	}
	return config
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
		name := cmp.Or(s.cutFlag(flag), s.configValue("tls", key))
		switch m, ok := c.expectedFile(name); {
		case m.source != "":
			return d.rel(m.source)
		case ok && c.files != nil && m.target == "": // only the image has the file
			return d.rel(d.supportDir.writeSecret(c.name+c.abs(name), m.content))
		}
		return ""
	}
	return certificate{
		Cert: file("tlscert", "cert_file"), Key: file("tlskey", "key_file"), CA: file("tlscacert", "ca_file"),
	}
}

func portOf(address string) string { return address[strings.LastIndex(address, ":")+1:] }

// findConfig sets s.config to the local counterpart of the container path config. It does so even if the file
// is missing, so that the experiment cannot run without it. A stock image's default configuration is ignored.
func (d *Draft) findConfig(s *server, c container, config string) {
	_, found := c.expectedFile(config)
	if found {
		d.readMounted(s, c, config)
	}
	inVolume := slices.ContainsFunc(c.mounts, func(m mount) bool { return m.opaque && isBelow(m.target, config) })
	mayBeStockFile := slices.Contains(imageConfigs, config) && (c.files == nil || c.files.lacksStockFiles)
	switch {
	case c.files != nil && c.files.err != nil:
		d.askForConfig(s, fmt.Sprintf("its image cannot be read: %v", c.files.err))
	case found:
	case inVolume:
		d.askForConfig(s, config+" is in a volume or another mount that exists only at run time")
	case !mayBeStockFile:
		d.askForConfig(s, config+" is neither in its image nor mounted")
	}
}

// askForConfig handles a server whose configuration cannot be known. It names a file that the user must write, so a
// run refuses the experiment until that file exists.
func (d *Draft) askForConfig(s *server, reason string) {
	s.config = strings.TrimSuffix(d.path, filepath.Ext(d.path)) + "." + path.Base(s.name) + ".conf"
	s.parsed = natsconf.Parsed{}
	if err := s.parse(); err == nil || isFile(s.config) {
		d.note(Guessed, "%s has the configuration in %s, because %s", s.name, s.config, reason)
		return
	}
	d.noteMissingInput("the configuration of %s is unknown, because %s. Unless you can fix that, write the server's "+
		"configuration to %s; 'chaos run' refuses to start without it", s.name, reason, s.config)
	d.unloadable = true // the experiment cannot be loaded until then
}

// readMounted reads the configuration that the container sees at the path config. It sets s.config to the user's own
// file if its includes resolve to the same files here as in the container, and otherwise to a generated copy of the
// container's layout. For example, with the mounts ./bus.conf:/c/bus.conf and ./made/u:/c/users.conf, the line
// "include users.conf" means ./made/u in the container, but ./users.conf here.
func (d *Draft) readMounted(s *server, c container, config string) {
	m, _ := c.expectedFile(config)
	if m.source == "" { // inline content, or a file that only the image has
		if m.target == "" {
			d.note(LeftOut, "later changes to the image of %s: the test reads a copy of its %s in %s", c.name, config,
				d.supportDir.dir)
		}
		d.recreateMounts(s, c, config)
		return
	}
	// mountedFromElsewhere reports whether the container sees another file at the place of a local include.
	mountedFromElsewhere := func(file string) bool {
		inside, ok := c.expectedFile(path.Join(path.Dir(config), relativeTo(filepath.Dir(m.source), file)))
		return ok && inside.source != file || !ok && c.files != nil // the build may have left the file out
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
// refers to. imageEnv holds the variables that the image sets, such as PATH, which are dropped without a note.
func (d *Draft) dropUnusedVariables(s *server, imageEnv map[string]string) {
	texts := slices.Collect(maps.Values(s.env))
	for _, file := range append(s.parsed.Includes, s.config) {
		text, _ := spelling.ReadFile(file, maxFileBytes) // an unreadable file uses no variables
		texts = append(texts, string(text))
	}
	var unused []string
	all := strings.Join(texts, "\n")
	for _, name := range slices.Sorted(maps.Keys(s.env)) {
		if !strings.Contains(all, "$"+name) {
			if value, inImage := imageEnv[name]; !inImage || value != s.env[name] {
				unused = append(unused, name)
			}
			delete(s.env, name)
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
