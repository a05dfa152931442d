package membershipd

import "strconv"

// printable escapes control and non-ASCII characters, so that untrusted text cannot send commands to a terminal.
func printable(s string) string {
	q := strconv.QuoteToASCII(s)
	return q[1 : len(q)-1]
}

func printables(all []string) (out []string) {
	for _, s := range all {
		out = append(out, printable(s))
	}
	return out
}
