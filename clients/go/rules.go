package scribe

// What the pages of a query and the first line of a signed result have in common: the rules, and the zone.

import "strings"

// Under older rules the same filter finds fewer events, so no file with them is accepted.
const queryRules = 3

// isZone ignores case, which the node corrects in a zone's name. The offsets are not verified.
func isZone(found *StreamZone, asked string) bool {
	if asked == "" {
		return found == nil
	}
	return found != nil && strings.EqualFold(found.Name, asked)
}
