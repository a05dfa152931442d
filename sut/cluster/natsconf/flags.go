package natsconf

import (
	"flag"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/unibus/unibus/sut/cluster"
)

// This file converts the command line of a user's nats-server into settings, so that flags and the configuration file
// pass through the same allow-list of what the nodes under test get. Each flag that they do not get is recorded, and
// later reported to the user.

// flagSettings maps a nats-server flag to the paths of the settings that it sets, separated by spaces. Other flags
// do not affect the nodes, except for --config and --tls.
var flagSettings = map[string]string{
	"js": "jetstream.enabled", "jetstream": "jetstream.enabled",
	"user": "authorization.user", "pass": "authorization.password", "auth": "authorization.token",
	"cluster_name": "cluster.name", "connect_retries": "cluster.connect_retries",
	"tlscert": "tls.cert_file", "tlskey": "tls.key_file", "tlscacert": "tls.ca_file",
	"D": "debug", "debug": "debug", "V": "trace", "trace": "trace", "VV": "trace_verbose",
	"DV": "debug trace", "DVV": "debug trace_verbose",
	"T": "logtime", "logtime": "logtime", "logtime_utc": "logtime_utc", "max_traced_msg_len": "max_traced_msg_len",
}

var (
	// commandFlags make nats-server do something other than run a server.
	commandFlags = strings.Fields("h help help_tls v version t test_reload sl signal")
	// leftOutFlags are reported to the user as left out, rather than as replaced by the harness.
	leftOutFlags = strings.Fields("tlsverify s syslog r remote_syslog P pid ports_file_dir profile log_size_limit")
)

// readFlags returns the settings that the command line overrides. If r.File is empty, it sets r.File to the
// configuration file that the command line names.
func (r *reader) readFlags() (changes cluster.Settings, err error) {
	args := r.Args
	if len(args) > 0 && path.Base(args[0]) == "nats-server" {
		args = args[1:]
	}
	flags, err := parseFlags(args)
	if err != nil {
		return nil, fmt.Errorf("nats-server refuses its arguments: %w", err)
	}
	noTLS := false
	flags.Visit(func(f *flag.Flag) {
		switch name := withDashes(f.Name); {
		case slices.Contains(commandFlags, f.Name):
			err = fmt.Errorf("nats-server does not run a server with the argument %s: remove it", name)
		case (name == "-c" || name == "--config") && r.File == "":
			r.File = r.find(r.Dir, f.Value.String())
		case (name == "-sd" || name == "--store_dir") && strings.HasPrefix(f.Value.String()+"/", "/tmp/"):
			r.note("your store is temporary, and does not outlive its container; the test's store survives a restart")
		case name == "--tls":
			noTLS = f.Value.String() == "false"
		case flagSettings[f.Name] != "":
			changes = cluster.Merged(changes, settingsOf(f))
		case slices.Contains(leftOutFlags, f.Name):
			r.removed[name] = settingDropped
		default:
			r.removed[name] = settingReplaced // the harness supplies its own value, as for ports
		}
	})
	changes = cluster.Merged(changes, nil) // never a nil map
	if noTLS {                             // --tls=false overrides the file, and a nil value removes a setting
		changes["tls"] = nil
	}
	return changes, err
}

// settingsOf returns the settings that are equivalent to a flag in flagSettings.
func settingsOf(f *flag.Flag) cluster.Settings {
	s, value := cluster.Settings{}, f.Value.(flag.Getter).Get()
	for key := range strings.FieldsSeq(flagSettings[f.Name]) {
		if outer, inner, ok := strings.Cut(key, "."); ok {
			s[outer] = cluster.Settings{inner: value}
		} else {
			s[key] = value
		}
	}
	return s
}

// withDashes returns a flag's name with one dash if it has up to two letters, and with two dashes otherwise.
func withDashes(name string) string {
	if len(name) <= 2 {
		return "-" + name
	}
	return "--" + name
}
