package workload

// Scope is where clients work. The zero value is the usual account, at the nodes that are no leaves.
type Scope struct {
	Account string // of the configuration; [SystemAccount] for that one, whatever its name
	At      string // the cluster or the node that they connect to
	Domain  string // of JetStream; "" for that of the node
}

// SystemAccount stands for the system account in a [Scope].
const SystemAccount = "$SYS"
