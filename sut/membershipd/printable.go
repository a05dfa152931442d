package membershipd

import "strconv"

// printable escapes what others wrote into a bucket, so that it cannot control a terminal.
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
