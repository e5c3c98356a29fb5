package wire

import (
	"encoding/json"
	"fmt"
)

// Holder is one element of the JSON array in an OpPage reply.
type Holder struct {
	Token       uint64 `json:"token,string"`
	Owner       uint64 `json:"owner,string"` // of the acquire that got the grant
	Slot        uint32 `json:"slot"`
	Limit       uint32 `json:"limit"` // 1 to MaxLimit, or Unlimited
	RemainingMS uint32 `json:"remaining_ms"`
	LeaseMS     uint32 `json:"lease_ms,omitempty"`
	Released    bool   `json:"released"` // released with a delay: the token no longer works
	Label       string `json:"label"`
	Value       string `json:"value"`
	// LeaseVersion changes with every renewal. It is 0 for a shared grant.
	LeaseVersion uint64 `json:"lease_version,string,omitempty"`
	// NeverRenewed is set for a gateway's grant that OpAbandon would still release.
	NeverRenewed bool `json:"never_renewed,omitempty"`
	// Regrantable is set for a gateway's grant to which OpRegrant applies.
	Regrantable bool `json:"regrantable,omitempty"`
	// AgeMS is the time since the grant if AgeExact is set, and otherwise a lower bound.
	AgeMS    int64 `json:"age_ms,omitempty"`
	AgeExact bool  `json:"age_exact,omitempty"`
}

// AppendPage appends the text of an OpPage reply to dst: as many of the holders as fit in MaxPageLen
// bytes. It returns how many that is. One holder with a valid label and value always fits.
func AppendPage(dst []byte, holders []Holder) ([]byte, int) {
	start := len(dst)
	dst = append(dst, '[')

	n := 0
	for ; n < len(holders); n++ {
		element, _ := json.Marshal(&holders[n]) // cannot fail: only numbers, strings and a bool
		lengthWithElement := len(dst) - start + len(",") + len(element) + len("]")
		if lengthWithElement > MaxPageLen {
			break
		}

		if n > 0 {
			dst = append(dst, ',')
		}
		dst = append(dst, element...)
	}
	return append(dst, ']'), n
}

var errReplyPage = fmt.Errorf("%w: the list of holders is not a JSON array of holders", ErrMalformedReply)

// ParsePage decodes the text of an OpPage reply. Its errors match ErrMalformedReply.
func ParsePage(text []byte) ([]Holder, error) {
	var holders []Holder
	// The JSON value null decodes without an error, and leaves holders nil.
	if json.Unmarshal(text, &holders) != nil || holders == nil {
		return nil, errReplyPage
	}

	for i := range holders {
		if holders[i].Token == 0 {
			return nil, errReplyPage
		}
	}
	return holders, nil
}
