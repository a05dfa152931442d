package release

// AllFixes is the first nats-server release that fixes all known data loss and security bugs for which membershipd has
// no workaround. A daemon with an earlier release listens only on loopback, and the gate does not approve it.
const AllFixes = "2.15.4"
