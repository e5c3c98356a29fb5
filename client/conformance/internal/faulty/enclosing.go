package faulty

import (
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/client/conformance/internal/adapter"
	"github.com/holdfast-lock/holdfast/wire"
)

// enclosed reports whether a wrapper's grant leaves no room for the acquire.
func (c *Client) enclosed(cmd adapter.Command) bool {
	for entry := range strings.FieldsSeq(os.Getenv("_HOLDFAST_LOCKS")) {
		fields, _ := url.ParseQuery(entry)
		token, err := strconv.ParseUint(fields.Get("token"), 10, 64)
		if err != nil || fields.Get("key") != cmd.Key || c.has("ignore-wrapper") {
			continue
		}

		rep, _, _ := c.request(c.current.Load().name, time.Now().Add(transport), func() wire.Request {
			return wire.Request{Op: wire.OpHolders, Token: token - 1, Text: []byte(cmd.Key)}
		})
		holders, _ := wire.ParsePage(rep.Text)
		for _, h := range holders {
			isParent := h.Token == token && strconv.FormatUint(h.Owner, 10) == fields.Get("owner") && !h.Released
			exclusive := h.Limit == 1 || (cmd.Limit <= 1 && !cmd.Shared)
			if exclusive && (isParent || c.has("any-holder-is-the-wrapper")) {
				return true
			}
		}
	}
	return false
}
