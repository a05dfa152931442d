package docker

// DataDir returns the folder of this host below which the nodes keep their data. It is "" if the engine keeps
// them elsewhere, such as in a virtual machine, or if [Engine] has not been called.
func DataDir() string {
	info := lastInfo.Load()
	if info == nil || apart() != "" {
		return ""
	}
	return info.DockerRootDir
}

// DataDir returns the result of the function [DataDir].
func (*Backend) DataDir() string { return DataDir() }
