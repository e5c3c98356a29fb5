package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/wire"
)

const (
	// namedHolders is the most holders that a timeout names.
	namedHolders = 3
	// holdersPatience bounds the delay that looking them up adds to the response.
	holdersPatience = 500 * time.Millisecond
)

type timeoutBody struct {
	errorBody
	Holders []holder `json:"holders,omitempty"`
	Total   uint32   `json:"total,omitempty"`
}

// explainTimeout answers an acquire whose wait has ended. The answer is a timeout whatever becomes of the lookup.
func (x *exchange) explainTimeout(key []byte) {
	var state holdersBody
	if x.s.cfg.Limits.Access.May(x.identity, secure.Query, key) { // or the front end would count and log a denial
		ctx, cancel := context.WithTimeout(x.r.Context(), holdersPatience)
		defer cancel()
		reply := x.ask(ctx, &wire.Request{Op: wire.OpHolders, Owner: 1, Text: key})
		if reply.Op == wire.OpPage {
			state, _ = holdersOf(&reply)
		}
	}
	body := timeoutBody{errorBody: errorBody{timeout.code, fmt.Sprintf("the lock was not available within the wait of %s", x.waiting.total)}}
	if len(state.Holders) > 0 {
		body.Holders = state.Holders[:min(len(state.Holders), namedHolders)]
		body.Total = state.Total
		body.Error += ": the key is held by " + describeHolders(body.Holders, int(state.Total))
		if state.Waiters > 0 { // a queue keeps out even a request that fits beside the holders
			body.Error += fmt.Sprintf(", with %d waiting in its queue", state.Waiters)
		}
	}
	_ = x.respond(timeout.status, timeout.code, body)
}

// describeHolders escapes the labels, because callers print the message.
func describeHolders(named []holder, total int) string {
	var names []string
	for _, h := range named {
		details := fmt.Sprintf("token %d", h.Token)
		if h.Released {
			details += fmt.Sprintf(", released, ends in %s", millis(h.RemainingMS))
		}
		names = append(names, fmt.Sprintf("%s (%s)", escape.Text(cmp.Or(h.Label, "another client")), details))
	}
	text := strings.Join(names, ", ")
	if more := total - len(named); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}
