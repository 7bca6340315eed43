package scribe

import "encoding/json"

// Described, as the value of [Query.Time], takes each event's time and roles from the description of its stream. The filter
// may then name @who, @what, @object and @time.
//
// No valid field has this name.
const Described = "\x00described"

// Roles are the texts that the node read in the fields of each role. A list is empty if the role is missing or unknown.
type Roles struct {
	Who, What, Object []string

	_ struct{} // demands field names, so that the type can grow
}

// A StreamDescription says where the events of some keys have their time and their roles. See docs/format-results.md.
type StreamDescription struct {
	// Keys is one key, or a prefix that ends in "/". A version uses the description with the longest match.
	Keys string `json:"keys"`
	// Ignore says that the keys hold no events, so their versions never match.
	Ignore bool        `json:"ignore,omitempty"`
	Time   string      `json:"time,omitempty"`
	Format string      `json:"format,omitempty"`
	Zone   *StreamZone `json:"zone,omitempty"`
	Who    []string    `json:"who,omitempty"`
	What   []string    `json:"what,omitempty"`
	Object []string    `json:"object,omitempty"`
	// OtherTimes and OtherFormats are further time fields and formats.
	OtherTimes   []string `json:"other_times,omitempty"`
	OtherFormats []string `json:"other_formats,omitempty"`
	// Text says that the events are lines of text.
	Text bool `json:"text,omitempty"`
	// WhoIf has pairs of a field and a filter. The field belongs to Who in each event for which the filter is not false.
	WhoIf [][2]string `json:"who_if,omitempty"`
	// NoActor is a filter for the events that have no actor by their nature. Nil selects none, and the empty filter all.
	NoActor *string `json:"no_actor,omitempty"`
	// Session has the fields that say in which session an event happened, and OpensSession those that name a new one.
	Session      []string `json:"session,omitempty"`
	OpensSession []string `json:"opens_session,omitempty"`

	_ struct{} // demands field names, so that the type can grow
}

// A StreamZone is the zone of times that do not have their own.
type StreamZone struct {
	// Name is only a label.
	Name string `json:"name"`
	// Each row has a Unix time, and the offset that applies from then on, both in seconds. The offset is nil if none does.
	Offsets [][2]*int64 `json:"offsets"`

	_ struct{} // demands field names, so that the type can grow
}

// Streams returns the descriptions that a [Described] query uses. They are the node's word, and nil before the first page.
// Do not modify them while pages remain.
func (r *QueryResults[T]) Streams() []StreamDescription { return r.scan.pages.streams }

// Roles returns the roles of the result that All yielded last. They are the node's word, and empty unless the query is
// [Described].
func (r *QueryResults[T]) Roles() Roles { return r.scan.roles }

// rolesOfPage returns the roles of each entry of a described page, which has `count` entries.
func rolesOfPage(text []byte, count int) ([]Roles, error) {
	var page struct{ Entries []struct{ Roles Roles } }
	if json.Unmarshal(text, &page) != nil || len(page.Entries) != count {
		return nil, unexpected("a role of a result is not a list of texts")
	}
	all := make([]Roles, len(page.Entries))
	for at, entry := range page.Entries {
		if entry.Roles.Who == nil || entry.Roles.What == nil || entry.Roles.Object == nil {
			return nil, unexpected("a role of a result is not a list of texts")
		}
		all[at] = entry.Roles
	}
	return all, nil
}

func readStreams(text json.RawMessage, isDescribed bool) (streams []StreamDescription, err error) {
	if text != nil && json.Unmarshal(text, &streams) != nil {
		return nil, unexpected("the descriptions of a page cannot be read")
	}
	if !isDescribed && streams != nil {
		return nil, unexpected("a page of a plain query has descriptions")
	}
	if isDescribed && streams == nil {
		return nil, unexpected("a page of a described query has no streams")
	}
	seen := map[string]bool{}
	for _, stream := range streams {
		if stream.Keys == "" {
			return nil, unexpected("a description of a page has no keys")
		}
		if seen[stream.Keys] {
			return nil, unexpected("a page has two descriptions of the same keys")
		}
		seen[stream.Keys] = true
	}
	return streams, nil
}
