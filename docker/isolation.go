package docker

import (
	"os"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/moby/moby/api/types/system"
	"github.com/moby/moby/client"
)

// engineInfo caches the engine's latest response to [Engine]. It is nil until Engine has succeeded.
var engineInfo atomic.Pointer[system.Info]

// engineIsolationReason returns the reason why the engine's containers do not share this host's mounts and cgroups, or
// "" if no such reason is known. Power failures and resource limits depend on that sharing.
func engineIsolationReason() string {
	kernel, _ := os.ReadFile("/proc/sys/kernel/osrelease") // only Linux has it
	return isolationReason(runtime.GOOS, strings.TrimSpace(string(kernel)), os.Getenv(client.EnvOverrideHost),
		engineInfo.Load())
}

// isolationReason implements engineIsolationReason. dockerHost is the value of DOCKER_HOST, and info may be nil.
func isolationReason(goos, kernel, dockerHost string, info *system.Info) string {
	remoteEngine := dockerHost != "" && !strings.HasPrefix(dockerHost, "unix://")
	switch {
	case goos != "linux" || remoteEngine:
		return "the engine does not run on this host"
	case info == nil:
		return ""
	case info.OperatingSystem == "Docker Desktop":
		return "Docker Desktop runs in a virtual machine"
	case kernel != "" && info.KernelVersion != "" && info.KernelVersion != kernel: // as with Colima
		return "the engine runs on another kernel"
	case slices.Contains(info.SecurityOptions, "name=rootless"): // Podman reports the same option
		return "the engine is rootless"
	}
	return ""
}
