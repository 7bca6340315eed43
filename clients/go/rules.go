package scribe

// What the pages of a query and the first line of a signed result have in common: the rules, and the zone.

import "strings"

const queryRules = 3

// Under older rules the same filter finds fewer events, so a query never falls back to them.
func olderRules() error {
	return unexpected("the node evaluates queries by older rules, and could miss events; hint: upgrade it to 0.1.6 or later")
}

// isZone ignores case, which the node corrects in a zone's name. The offsets are not verified.
func isZone(found *StreamZone, asked string) bool {
	if asked == "" {
		return found == nil
	}
	return found != nil && strings.EqualFold(found.Name, asked)
}
