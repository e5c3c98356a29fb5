package redisgateway

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/holdfast-lock/holdfast/wire"
)

// A keyCommand works on a view. args[0] is its name in lower case, and l is the key args[1].
type keyCommand struct {
	arity int // as in Redis: the number of arguments with the name, or minus their minimum
	run   func(v *view, l *lock, args []string) reply
}

var keyCommands = map[string]keyCommand{
	"set": {-3, set}, "setnx": {3, setForever}, "msetnx": {-3, setForever}, "mset": {-3, setForever},
	"setex": {4, setExpiring}, "psetex": {4, setExpiring},
	"expire": {-3, expire}, "pexpire": {-3, expire}, "expireat": {-3, expire}, "pexpireat": {-3, expire},
	"ttl": {2, ttl}, "pttl": {2, ttl},
	"del": {-2, del}, "unlink": {-2, del}, "delex": {-2, delex}, "getdel": {2, getDel},
	"get": {2, get}, "mget": {-2, get}, "getrange": {4, getRange}, "strlen": {2, strlen},
	"exists": {-2, exists}, "type": {2, exists},
}

// dataCommands are the commands of Redis that an application may rely on, and that must therefore fail loudly. Any other
// name gets Redis's error for an unknown command, which drivers expect when they probe a server.
var dataCommands = strings.Fields(`append bitcount bitfield bitop bitpos blmove blmpop blpop brpop brpoplpush bzmpop
	bzpopmax bzpopmin copy dbsize decr decrby dump expiretime fcall fcall_ro flushall flushdb function geoadd
	geodist geopos geosearch getbit getex getset hdel hexists hexpire hget hgetall hincrby hincrbyfloat hkeys hlen hmget
	hmset hrandfield hscan hset hsetnx hstrlen hvals incr incrby incrbyfloat keys lindex linsert llen lmove lmpop lpop lpos
	lpush lpushx lrange lrem lset ltrim move persist pexpiretime pfadd pfcount pfmerge psubscribe publish pubsub
	punsubscribe randomkey rename renamenx restore rpop rpoplpush rpush rpushx sadd scan scard sdiff sdiffstore setbit
	setrange sinter sinterstore sismember smembers smismember smove sort spop spublish srandmember srem sscan ssubscribe
	subscribe sunion sunionstore swapdb touch unsubscribe wait waitaof xack xadd xautoclaim xclaim xdel xgroup xinfo xlen
	xpending xrange xread xreadgroup xrevrange xtrim zadd zcard zcount zincrby zinterstore zmpop zmscore zpopmax zpopmin
	zrange zrangebylex zrangebyscore zrank zrem zremrangebyrank zremrangebyscore zrevrange zrevrangebyscore zrevrank zscan
	zscore zunionstore`)

const (
	errSyntax     = redisError("ERR syntax error")
	errNotInteger = redisError("ERR value is not an integer or out of range")
)

func errArity(name string) redisError {
	return redisError("ERR wrong number of arguments for '" + name + "' command")
}

func errExpireTime(name string) redisError {
	return redisError("ERR invalid expire time in '" + name + "' command")
}

// fits reports whether a command has the right number of arguments. See keyCommand.arity.
func fits(arity int, args []string) bool {
	return len(args) == arity || (arity < 0 && len(args) >= -arity)
}

// unknownCommand returns the reply to a command that the gateway does not implement.
func unknownCommand(name string, args []string) reply {
	if slices.Contains(dataCommands, strings.ToLower(name)) {
		return unsupported(strings.ToUpper(name))
	}

	var shown string
	for _, arg := range args {
		if len(shown) >= 128 {
			break
		}
		shown += fmt.Sprintf("'%.*s' ", 128-len(shown), arg)
	}
	return redisError(fmt.Sprintf("ERR unknown command '%.128s', with args beginning with: %s(%s)", name, shown, purpose))
}

// on runs the command, whose arity has been checked.
func (c keyCommand) on(v *view, args []string) reply {
	l := v.open(clusterKey(v.db, args[1]))
	if l == nil {
		return v.refused
	}

	name := args[0]
	takesPairs := strings.HasPrefix(name, "mset")
	takesKeys := name == "del" || name == "unlink" || name == "exists" || name == "mget"
	switch {
	case takesPairs && len(args)%2 == 0:
		return errArity(name)
	case takesPairs && len(args) > 3, takesKeys && len(args) > 2:
		return v.refuse(unsupported("using several keys at once"))
	}
	return c.run(v, l, args)
}

// parseTTL returns a number of seconds or milliseconds in milliseconds.
func parseTTL(command, text string, seconds bool) (int64, reply) {
	n, ok := parseInt(text)
	switch {
	case !ok:
		return 0, errNotInteger
	case !seconds:
		return n, nil
	case n > math.MaxInt64/1000 || n < math.MinInt64/1000:
		return 0, errExpireTime(command)
	}
	return n * 1000, nil
}

// ttlUntil turns a Unix time in milliseconds into a TTL, by the gateway's clock. Redis reports success for a time in the
// past, and its caller would then work without a lock.
func (v *view) ttlUntil(at int64) (int64, reply) {
	ms := at - v.arrived.UnixMilli()
	if ms <= 0 {
		return 0, v.refuse(refusef("the expiry time passed %d ms ago: synchronize the clocks of the caller and the gateway", -ms))
	}
	return ms, nil
}

// setOptions are the options of SET, in lower case.
type setOptions struct {
	condition, expected string
	expiry, ttl         string
	get                 bool
}

func parseSetOptions(args []string) (o setOptions, ok bool) {
	for len(args) > 0 {
		word := strings.ToLower(args[0])
		args = args[1:]

		var option, value *string // where the word goes, and its argument if it takes one
		switch word {
		case "get":
			o.get = true
			continue
		case "nx", "xx":
			option = &o.condition
		case "ifeq", "ifne":
			option = &o.condition
			value = &o.expected
		case "keepttl":
			option = &o.expiry
		case "ex", "px", "exat", "pxat":
			option = &o.expiry
			value = &o.ttl
		default:
			return o, false
		}

		conflicts := *option != "" && *option != word // repeating the same option is allowed
		lacksValue := value != nil && len(args) == 0
		if conflicts || lacksValue {
			return o, false
		}

		*option = word
		if value != nil {
			*value = args[0]
			args = args[1:]
		}
	}
	return o, true
}

// meets evaluates a condition of SET or DELEX.
func (v *view) meets(condition, expected string) bool {
	switch condition {
	case "nx", "xx":
		wantsHeld := condition == "xx"
		return v.after.held == wantsHeld
	case "ifeq", "ifne":
		wantsEqual := condition == "ifeq"
		equal := v.get() == expected
		return equal == wantsEqual
	}
	return true
}

func set(v *view, l *lock, args []string) reply {
	o, ok := parseSetOptions(args[3:])
	if !ok {
		return errSyntax
	}
	return o.apply(v, l, args[0], args[2])
}

// setExpiring implements SETEX and PSETEX.
func setExpiring(v *view, l *lock, args []string) reply {
	o := setOptions{expiry: "ex", ttl: args[2]}
	if args[0] == "psetex" {
		o.expiry = "px"
	}
	return o.apply(v, l, args[0], args[3])
}

// setForever implements SETNX, MSETNX and MSET, which take no TTL.
func setForever(v *view, l *lock, args []string) reply {
	if args[0] == "mset" {
		return setOptions{}.apply(v, l, args[0], args[2])
	}
	result := setOptions{condition: "nx"}.apply(v, l, args[0], args[2])
	return integer(result == replyOK)
}

// requestedTTL returns the TTL in milliseconds, or 0 if the options give none.
func (o setOptions) requestedTTL(v *view, command string) (ms int64, failure reply) {
	if o.expiry == "" || o.expiry == "keepttl" {
		return 0, nil
	}

	inSeconds := o.expiry == "ex" || o.expiry == "exat"
	absolute := strings.HasSuffix(o.expiry, "at")
	ms, failure = parseTTL(command, o.ttl, inSeconds)
	switch {
	case failure != nil:
		return 0, failure
	case ms <= 0:
		return 0, errExpireTime(command)
	case absolute:
		return v.ttlUntil(ms)
	}
	return ms, nil
}

// apply runs a SET with these options. command is the name that errors show.
func (o setOptions) apply(v *view, l *lock, command, value string) reply {
	ms, failure := o.requestedTTL(v, command)
	if failure != nil {
		return failure
	}

	// These refusals ignore the key's state, so that a caller does not poll for a lock that it can never get.
	switch {
	case v.atomic: // only the final state counts, and view.change checks that
	case o.condition == "":
		return v.refuse(unsupported(strings.ToUpper(command) + " without a condition such as NX"))
	case o.expiry == "" && v.defaultTTL == 0:
		return v.refuse(errNoTTL)
	case ms > wire.MaxLeaseMS:
		return v.refuse(errLongTTL)
	}

	var previous reply
	if o.get {
		previous = v.get()
	}
	if !v.meets(o.condition, o.expected) {
		return previous
	}

	switch {
	case o.expiry != "keepttl":
		v.put(value, ms)
	case !l.held: // even if this script has just deleted it, the key has no TTL to keep
		v.put(value, 0)
	default:
		l.value = value
	}

	if o.get {
		return previous
	}
	return replyOK
}

// expire implements EXPIRE, PEXPIRE, EXPIREAT and PEXPIREAT.
func expire(v *view, l *lock, args []string) reply {
	var nx, xx, gt, lt bool
	for _, word := range args[3:] {
		switch strings.ToLower(word) {
		case "nx":
			nx = true
		case "xx":
			xx = true
		case "gt":
			gt = true
		case "lt":
			lt = true
		default:
			return redisError(fmt.Sprintf("ERR Unsupported option %.128s", word))
		}
		v.sawTTL = true // each option makes the result depend on the current TTL
	}

	inSeconds := !strings.HasPrefix(args[0], "p")
	absolute := strings.HasSuffix(args[0], "at")
	ms, err := parseTTL(args[0], args[2], inSeconds)
	if absolute && ms > wire.MaxLeaseMS {
		ms, err = v.ttlUntil(ms)
	} else if absolute { // a time at the start of 1970 is a way to delete a key
		ms = 0
	}

	forever := l.ttl == 0
	lengthens := !forever && ms > l.ttl
	shortens := forever || ms < l.ttl
	switch {
	case nx && (xx || gt || lt):
		return redisError("ERR NX and XX, GT or LT options at the same time are not compatible")
	case gt && lt:
		return redisError("ERR GT and LT options at the same time are not compatible")
	case err != nil:
		return err
	case !l.held, nx && !forever, xx && forever, gt && !lengthens, lt && !shortens:
		return int64(0)
	case ms <= 0:
		*l = lock{}
	default:
		v.put(l.value, ms)
	}
	return int64(1)
}

// ttl implements TTL and PTTL, with Redis's codes for a missing key and for one without a TTL.
func ttl(v *view, l *lock, args []string) reply {
	v.sawTTL = true
	switch {
	case !l.held:
		return int64(-2)
	case l.ttl == 0:
		return int64(-1)
	case args[0] == "ttl":
		return (l.ttl + 500) / 1000 // to the nearest second
	}
	return l.ttl
}

func del(_ *view, l *lock, _ []string) reply {
	held := l.held
	*l = lock{}
	return integer(held)
}

func delex(v *view, l *lock, args []string) reply {
	if len(args) > 2 {
		condition := strings.ToLower(args[2])
		comparesValue := condition == "ifeq" || condition == "ifne"
		if len(args) != 4 || !comparesValue {
			return errSyntax
		}
		if !v.meets(condition, args[3]) {
			return int64(0)
		}
	}
	return del(v, l, args)
}

func getDel(v *view, l *lock, _ []string) reply {
	value := v.get()
	*l = lock{}
	return value
}

func get(v *view, _ *lock, args []string) reply {
	if args[0] == "mget" {
		return []reply{v.get()}
	}
	return v.get()
}

func getRange(v *view, _ *lock, args []string) reply {
	start, okStart := parseInt(args[2])
	end, okEnd := parseInt(args[3])
	if !okStart || !okEnd {
		return errNotInteger
	}

	value, _ := v.get().(string)
	if end < 0 && start < 0 && start > end {
		return ""
	}

	// A negative offset counts from the end of the value.
	n := int64(len(value))
	if start < 0 {
		start = max(n+start, 0)
	}
	if end < 0 {
		end = max(n+end, 0)
	}

	end = min(end, n-1)
	if start > end {
		return ""
	}
	return value[start : end+1]
}

func strlen(v *view, _ *lock, _ []string) reply {
	value, _ := v.get().(string)
	return int64(len(value))
}

// exists implements EXISTS and TYPE.
func exists(_ *view, l *lock, args []string) reply {
	switch {
	case args[0] == "exists":
		return integer(l.held)
	case l.held:
		return status("string")
	}
	return status("none")
}

func integer(b bool) int64 {
	if b {
		return 1
	}
	return 0
}

// parseDB parses the argument of SELECT.
func parseDB(text string) (int, reply) {
	n, ok := parseInt(text)
	switch {
	case !ok:
		return 0, errNotInteger
	case n < 0 || n > math.MaxInt16:
		return 0, redisError("ERR DB index is out of range")
	}
	return int(n), nil
}
