package lockcmd

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/duration"
	"github.com/holdfast-lock/holdfast/internal/escape"
)

// keyInfo is the state of a key as query and watch print it in JSON. Token, Owner and RemainingMS describe
// the oldest holder.
type keyInfo struct {
	Key         string       `json:"key"`
	Held        bool         `json:"held"`
	Token       string       `json:"token,omitempty"`
	Owner       string       `json:"owner,omitempty"`
	RemainingMS int64        `json:"remaining_ms"`
	Waiters     int          `json:"waiters"`
	Holders     []holderInfo `json:"holders"`
}

type holderInfo struct {
	Token       string `json:"token"`
	Owner       string `json:"owner"`
	Slot        int    `json:"slot"`
	Limit       int    `json:"limit"` // 0 if Shared
	Shared      bool   `json:"shared"`
	Released    bool   `json:"released"`
	Label       string `json:"label"`
	Value       string `json:"value"`
	RemainingMS int64  `json:"remaining_ms"`
	AgeMS       int64  `json:"age_ms"` // a lower bound unless AgeExact
	AgeExact    bool   `json:"age_exact"`
}

func newKeyInfo(key string, holders client.Holders) keyInfo {
	info := keyInfo{Key: key, Held: len(holders.List) > 0, Waiters: holders.Waiters, Holders: []holderInfo{}}
	for _, h := range holders.List {
		info.Holders = append(info.Holders, holderInfo{
			Token: strconv.FormatUint(h.Token, 10), Owner: strconv.FormatUint(h.Owner, 10),
			Slot: h.Slot, Limit: h.Limit, Shared: h.Shared, Released: h.Released,
			Label: h.Label, Value: h.Value, RemainingMS: h.Remaining.Milliseconds(),
			AgeMS: h.Age.Milliseconds(), AgeExact: h.AgeExact,
		})
	}
	if info.Held {
		oldest := info.Holders[0]
		info.Token = oldest.Token
		info.Owner = oldest.Owner
		info.RemainingMS = oldest.RemainingMS
	}
	return info
}

// describeHolders returns "free" or "held by ...", with the holders in list and the number of the rest of total.
// The result is escaped.
func describeHolders(list []client.Holder, total int) string {
	if len(list) == 0 {
		return "free"
	}

	var names []string
	for _, h := range list {
		names = append(names, describeHolder(h))
	}
	text := "held by " + strings.Join(names, ", ")
	if more := total - len(names); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return escape.Text(text)
}

func describeHolder(h client.Holder) string {
	details := fmt.Sprintf("token %d", h.Token)
	if h.Shared {
		details += ", shared"
	} else if h.Limit > 1 {
		details += fmt.Sprintf(", slot %d, limit %d", h.Slot, h.Limit)
	}
	if h.Value != "" {
		details += `, value "` + h.Value + `"`
	}
	if h.Released {
		details += ", released, ends in " + duration.Format(max(h.Remaining.Round(time.Second), time.Second))
	}
	return cmp.Or(h.Label, "another client") + " (" + details + ")"
}
