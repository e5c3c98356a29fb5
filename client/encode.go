package client

// This file chooses the frame for a call. A call's op is always that of version 1 where one exists, and the
// extended frame is used only if the version 1 frame cannot express the request.

import (
	"fmt"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// noticeableDelay is how long an acquire must have been unsent before it tells the leader how long it has already
// waited.
const noticeableDelay = 20 * time.Millisecond

// needsExtendedFrame reports whether the version 1 frame cannot express the request at now.
func (k *call) needsExtendedFrame(now time.Duration) bool {
	delayedRelease := k.op == wire.OpRelease && k.holdUntil > now
	gatewayOnly := k.relay != nil && k.relay.Op != wire.OpRelease
	if k.op == wire.OpHolders || delayedRelease || gatewayOnly || seconds(k.lease) > MaxLease {
		return true
	}
	if k.op != wire.OpAcquire {
		return false
	}

	fractionalWait := (k.waitEnd-k.start)%time.Second != 0 // rounded up to seconds, it would time out late
	extendedWait := fractionalWait || k.remainingWait(now) > MaxWait || k.hasWaited(now)
	return extendedWait || k.acquire.limit != 1 || k.acquire.value != ""
}

// jobResult returns the result that this attempt of a release carries, or 0.
func (k *call) jobResult() uint32 {
	if k.results == nil || k.op != wire.OpRelease {
		return 0
	}
	return k.results.Of(k.key, k.token).Pack()
}

// remainingWait returns how long the server may still keep the request waiting.
func (k *call) remainingWait(now time.Duration) time.Duration {
	return max(k.waitEnd-now, 0)
}

// hasWaited reports whether an acquire should claim its place in the queue of a new leader.
func (k *call) hasWaited(now time.Duration) bool {
	if !k.hasWait() {
		return false
	}
	sentBefore := k.redirects > 0 || len(k.acquire.orphans) > 0
	return sentBefore || now-k.start >= noticeableDelay
}

// append encodes the call's request as of now, and records the op and the wait that were sent. The arguments
// were validated before submission, so encoding cannot fail. Requires c.mu.
func (k *call) append(buf []byte, now time.Duration) []byte {
	req := wire.Request{Op: k.op, Owner: k.owner, Token: k.token, Result: k.jobResult()}
	req.Text = append(k.c.scratch[:0], k.key...)
	wait := k.remainingWait(now)

	switch {
	case k.seeksOrphan():
		req.Op = wire.OpFind
		req.Holder = k.selector.holder
	case k.run != nil:
		k.encodeRun(&req, wait, now)
	case req.Result != 0:
		req.Op = wire.OpReport
		req.DelayMS = wholeMilliseconds(k.holdUntil - now)
	case k.needsExtendedFrame(now):
		k.extend(&req, wait, now)
	default:
		req.Wait = uint8(wholeSeconds(wait))
		req.Lease = uint8(k.lease)
	}

	k.sentOp = req.Op
	k.waitSent = seconds(req.Wait) + milliseconds(req.WaitMS) // a frame has at most one of the two
	buf, err := wire.AppendRequest(buf, &req)
	if err != nil {
		panic(fmt.Sprintf("holdfast client: request was not validated: %v", err))
	}
	return buf
}

// extend turns req into the version 2 request for the call.
func (k *call) extend(req *wire.Request, wait, now time.Duration) {
	req.WaitMS = wholeMilliseconds(wait)
	req.LeaseMS = k.lease * 1000
	switch k.op {
	case wire.OpAcquire:
		req.Op = wire.OpAcquireExt
		req.Limit = k.acquire.limit
		req.Value = append(req.Text[len(req.Text):], k.acquire.value...) // in Client.scratch, behind the key
		if k.hasWait() {
			// A new leader orders its queue by this time. Read the clock again, because now is as old as the batch, and
			// too short a time would put the acquire behind later ones.
			req.WaitedMS = ageMilliseconds(k.c.now() - k.start)
		}
	case wire.OpKeep:
		req.Op = wire.OpKeepExt
	case wire.OpRelease:
		req.Op = wire.OpReleaseAfter
		req.DelayMS = wholeMilliseconds(k.holdUntil - now)
	case wire.OpHolders:
		req.HoldersVersion = k.selector.version
		req.Token = k.selector.after // the cursor of the page
	}

	if k.relay != nil {
		k.relay.extend(req)
	}
}

// wholeSeconds rounds d up to seconds and clamps it to the protocol's range of 0 to 24 hours.
func wholeSeconds(d time.Duration) uint32 {
	return uint32((min(max(d, 0), MaxExtendedLease) + time.Second - 1) / time.Second)
}

// wholeMilliseconds is like wholeSeconds for milliseconds.
func wholeMilliseconds(d time.Duration) uint32 {
	return uint32((min(max(d, 0), MaxExtendedLease) + time.Millisecond - 1) / time.Millisecond)
}

func seconds[N uint8 | uint32](n N) time.Duration { return time.Duration(n) * time.Second }

func milliseconds(n uint32) time.Duration { return time.Duration(n) * time.Millisecond }
