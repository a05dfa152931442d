package docker

import "context"

// DataDir returns the directory on this host under which the nodes store their data. It returns "" if the engine
// is rootless or stores the data elsewhere, such as in a virtual machine, or if [Engine] has not been called.
func DataDir() string {
	info := engineInfo.Load()
	if info == nil || engineIsolationReason() != "" {
		return ""
	}
	return info.DockerRootDir
}

// DataDir returns the result of the package-level [DataDir].
func (*Backend) DataDir() string { return DataDir() }

// Size returns the engine's number of CPUs and its memory in bytes. Both are 0 if the engine does not respond.
func Size(ctx context.Context) (cpus int, memory int64) {
	if engineInfo.Load() == nil {
		_, _ = Engine(ctx) // the next user of the engine reports the error
	}
	if info := engineInfo.Load(); info != nil {
		return info.NCPU, info.MemTotal
	}
	return 0, 0
}
