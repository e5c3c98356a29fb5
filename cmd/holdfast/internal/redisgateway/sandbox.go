package redisgateway

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// The budget of one run. A lock script takes about 100 steps. Without the library, a step can allocate no more than a
// table of maxArrayLen elements; the library charges for what it returns.
const (
	maxSteps      = 5000
	maxAllocated  = 256 << 10
	maxArrayLen   = 256
	maxReplyDepth = 8
	valueCost     = 64
	bytesPerStep  = 1 << 10 // any step may compare or parse the longest string, so it counts once more for each of these

	// The significant digits of a number that becomes text.
	concatDigits   = 14
	argumentDigits = 17

	concatFunction = "(concat)" // no script can spell it
)

func init() { lua.MaxArrayIndex = maxArrayLen + 1 } // otherwise t[6e7] = 1 allocates a gigabyte

// interpreters is the pool of idle interpreters.
type interpreters chan *interpreter

func newInterpreters() interpreters {
	pool := make(interpreters, min(runtime.GOMAXPROCS(0)+1, 8))
	for range cap(pool) {
		pool <- newInterpreter()
	}
	return pool
}

// An interpreter runs one script at a time. Scripts can modify neither globals nor libraries, so a run leaves nothing
// behind for the next.
//
// Every string that leaves a script, as an argument of a command or in the reply, is copied. It may be cut from a far
// longer one, which a queued command or a recentGrant would otherwise keep alive.
type interpreter struct {
	context.Context // see Done
	state           *lua.LState
	globals         *lua.LTable

	view         *view
	keys         []string
	steps, bytes int
	longest      int // the length of the longest string that the run can use
}

var closed = make(chan struct{})

func init() { close(closed) }

// Done counts steps: the Lua state calls it before each instruction. After a refusal every instruction fails, so
// pcall cannot get past one.
func (in *interpreter) Done() <-chan struct{} {
	in.steps += 1 + in.longest/bytesPerStep
	if in.steps > maxSteps {
		in.view.refuse(refusef("the script ran for more than %d steps; %s", maxSteps, purpose))
	}

	if in.view.refused != "" {
		return closed
	}
	return nil
}

func (in *interpreter) Err() error { return context.Canceled }

// charge reports whether the run may allocate another value of n bytes.
func (in *interpreter) charge(n int) bool {
	in.longest = max(in.longest, n)
	in.bytes += valueCost + n
	if in.bytes > maxAllocated {
		in.view.refuse(refusef("the script used more than %d bytes; %s", maxAllocated, purpose))
	}
	return in.view.refused == ""
}

func newInterpreter() *interpreter {
	L := lua.NewState(lua.Options{SkipOpenLibs: true, CallStackSize: 32, RegistrySize: 1024})
	in := &interpreter{Context: context.Background(), state: L}
	for _, open := range []lua.LGFunction{lua.OpenBase, lua.OpenString, lua.OpenTable, lua.OpenMath} {
		L.Push(L.NewFunction(open))
		L.Call(0, 0)
	}

	// Scripts get only the standard functions that are named here.
	standard := func(from lua.LValue, names string) map[string]lua.LValue {
		chosen := map[string]lua.LValue{}
		for name := range strings.FieldsSeq(names) {
			chosen[name] = in.metered(L.GetField(from, name).(*lua.LFunction))
		}
		return chosen
	}

	globals := standard(L.G.Global, "assert ipairs next pairs select tonumber tostring type unpack")
	globals["pcall"] = in.metered(protectedCall(L))
	acceptExponents(globals["tonumber"].(*lua.LFunction))
	globals["error"] = L.NewFunction(func(L *lua.LState) int {
		L.Error(L.Get(1), 0)
		return 0
	})
	globals[concatFunction] = L.NewFunction(in.concat)

	globals["string"] = in.library("string.", standard(L.GetGlobal("string"), "len lower sub upper"))
	globals["table"] = in.library("table.", standard(L.GetGlobal("table"), "getn insert remove"))
	globals["math"] = in.library("math.", standard(L.GetGlobal("math"), "abs ceil floor max min"))
	globals["redis"] = in.library("redis.", map[string]lua.LValue{
		"call":  L.NewFunction(func(L *lua.LState) int { return in.call(L, true) }),
		"pcall": L.NewFunction(func(L *lua.LState) int { return in.call(L, false) }),
		"status_reply": L.NewFunction(func(L *lua.LState) int {
			L.Push(in.toLua(status(L.CheckString(1))))
			return 1
		}),
		"error_reply": L.NewFunction(func(L *lua.LState) int {
			L.Push(in.toLua(redisError(L.CheckString(1))))
			return 1
		}),
		"replicate_commands": L.NewFunction(func(L *lua.LState) int {
			L.Push(lua.LTrue)
			return 1
		}),
	})

	// A method call such as s:rep(n) would otherwise reach the whole string library.
	L.SetMetatable(lua.LString(""), L.GetMetatable(globals["string"]))

	// The environment is an empty table, so that every access to a global goes through the metatable.
	readOnly := L.GetMetatable(in.library("", globals))
	in.globals = L.GetField(readOnly, "__index").(*lua.LTable)
	L.Env = L.NewTable()
	L.SetMetatable(L.Env, readOnly)

	L.SetContext(in)
	return in
}

// library returns a read-only value with these members. Reading any other is refused.
func (in *interpreter) library(prefix string, members map[string]lua.LValue) lua.LValue {
	L := in.state
	table := L.NewTable()
	for name, member := range members {
		table.RawSetString(name, member)
	}

	missing := L.NewTable()
	missing.RawSetString("__index", L.NewFunction(func(L *lua.LState) int {
		in.view.refuse(unsupported(fmt.Sprintf("%s%.64s in a script", prefix, L.Get(2))))
		return 0
	}))
	table.Metatable = missing

	meta := L.NewTable()
	meta.RawSetString("__index", table)
	meta.RawSetString("__newindex", L.NewFunction(func(L *lua.LState) int {
		L.RaiseError("Attempt to modify a readonly table")
		return 0
	}))

	// A table would not be read-only, because table.insert bypasses __newindex.
	library := L.NewUserData()
	library.Metatable = meta
	return library
}

// metered makes a standard function charge for its results. None returns much more than it is given.
func (in *interpreter) metered(f *lua.LFunction) *lua.LFunction {
	inner := f.GFunction
	f.GFunction = func(L *lua.LState) int {
		n := inner(L)
		for i := 1; i <= n; i++ {
			text, _ := L.Get(-i).(lua.LString)
			in.charge(len(text))
		}
		return n
	}
	return f
}

// protectedCall returns pcall. Without an error handler, gopher-lua detaches the caller's locals from their closures.
func protectedCall(L *lua.LState) *lua.LFunction {
	handler := L.NewFunction(func(*lua.LState) int { return 1 })
	return L.NewFunction(func(L *lua.LState) int {
		L.CheckAny(1)
		err := L.PCall(L.GetTop()-1, lua.MultRet, handler)
		thrown, failed := errors.AsType[*lua.ApiError](err)
		if failed {
			L.Push(thrown.Object)
		}
		L.Insert(lua.LBool(!failed), 1)
		return L.GetTop()
	})
}

// acceptExponents makes tonumber parse "1e3", which gopher-lua takes for an integer.
func acceptExponents(tonumber *lua.LFunction) {
	inner := tonumber.GFunction
	tonumber.GFunction = func(L *lua.LState) int {
		text, isString := L.Get(1).(lua.LString)
		noBase := L.GetTop() == 1
		if isString && noBase && strings.ContainsAny(string(text), "eE") {
			if n, err := strconv.ParseFloat(strings.TrimSpace(string(text)), 64); err == nil {
				L.Replace(1, lua.LNumber(n))
			}
		}
		return inner(L)
	}
}

// concat implements the operator "..", and charges for the result before it allocates that. See rewriter.
func (in *interpreter) concat(L *lua.LState) int {
	a, okA := luaText(L.Get(1), concatDigits)
	b, okB := luaText(L.Get(2), concatDigits)
	if !okA || !okB || !in.charge(len(a)+len(b)) {
		L.RaiseError("attempt to concatenate a %s and a %s", L.Get(1).Type(), L.Get(2).Type())
	}
	L.Push(lua.LString(a + b))
	return 1
}

// luaText returns a string or a number as text, and false for any other value.
func luaText(v lua.LValue, digits int) (string, bool) {
	if n, ok := v.(lua.LNumber); ok {
		return strconv.FormatFloat(float64(n), 'g', digits, 64), true
	}
	s, ok := v.(lua.LString)
	return string(s), ok
}

func longestConstant(code *lua.FunctionProto) (n int) {
	for _, constant := range code.Constants {
		text, _ := constant.(lua.LString)
		n = max(n, len(text))
	}
	for _, inner := range code.FunctionPrototypes {
		n = max(n, longestConstant(inner))
	}
	return n
}

// run runs a script on a view, with a fresh budget.
func (in *interpreter) run(v *view, code *lua.FunctionProto, keys, args []string) reply {
	L := in.state
	db := v.db
	in.view = v
	in.keys = keys
	in.steps = 0
	in.bytes = 0
	in.longest = longestConstant(code)
	v.atomic = true
	defer func() {
		v.db = db // SELECT lasts until the end of the script
		L.SetTop(0)
	}()

	in.setGlobalList("KEYS", keys)
	in.setGlobalList("ARGV", args)

	L.Push(L.NewFunctionFromProto(code))
	err := L.PCall(0, 1, nil)

	// The reply gets a budget of its own, whatever the script has used.
	in.bytes = maxAllocated - 2*maxFrame
	if err == nil {
		return in.fromLua(L.Get(-1), 0)
	}

	thrown := lua.LValue(lua.LString(err.Error()))
	if failed, ok := errors.AsType[*lua.ApiError](err); ok {
		thrown = failed.Object
	}
	if r, ok := in.fromLua(thrown, 0).(redisError); ok { // such as one that redis.call has raised
		return r
	}
	return redisError(fmt.Sprintf("ERR %.200s", thrown))
}

// setGlobalList gives scripts a list of strings under a global name.
func (in *interpreter) setGlobalList(name string, list []string) {
	table := in.state.CreateTable(len(list), 0)
	for _, s := range list {
		table.Append(lua.LString(s))
		in.longest = max(in.longest, len(s))
	}
	in.globals.RawSetString(name, table)
}

// call implements redis.call, which raises errors, and redis.pcall, which returns them.
func (in *interpreter) call(L *lua.LState, raise bool) int {
	r := in.command(L)
	result := in.toLua(r)
	if _, failed := r.(redisError); failed && raise {
		L.Error(result, 0)
	}
	L.Push(result)
	return 1
}

// command runs the Redis command whose name and arguments are on the Lua stack.
func (in *interpreter) command(L *lua.LState) reply {
	v := in.view
	args := make([]string, L.GetTop())
	for i := range args {
		arg, ok := luaText(L.Get(i+1), argumentDigits)
		if !ok {
			return redisError("ERR Lua redis lib command arguments must be strings or integers")
		}
		if !in.charge(len(arg)) {
			return v.refused
		}
		args[i] = strings.Clone(arg) // see interpreter
	}
	if len(args) == 0 {
		return redisError("ERR Please specify at least one argument for this redis lib call")
	}

	args[0] = strings.ToLower(args[0])
	cmd, known := keyCommands[args[0]]
	switch {
	case args[0] == "select" && len(args) == 2:
		db, failure := parseDB(args[1])
		if failure != nil {
			return failure
		}
		v.db = db
		return replyOK
	case !known && args[0] != "select":
		return v.refuse(unsupported(fmt.Sprintf("%.64s in a script", strings.ToUpper(args[0]))))
	case !fits(cmd.arity, args):
		return redisError("ERR Wrong number of args calling Redis command from script")
	case !slices.Contains(in.keys, args[1]):
		return v.refuse(refusef("a script may use only a key that it has declared in KEYS; %s", purpose))
	default:
		return cmd.on(v, args)
	}
}

// toLua converts a reply for a script. As in Redis, nil becomes false.
func (in *interpreter) toLua(r reply) lua.LValue {
	field := func(name, text string) lua.LValue {
		table := in.state.CreateTable(0, 1)
		table.RawSetString(name, lua.LString(text))
		return table
	}

	switch r := r.(type) {
	case int64:
		return lua.LNumber(r)
	case string:
		return lua.LString(r)
	case status:
		return field("ok", string(r))
	case redisError:
		return field("err", string(r))
	case []reply:
		table := in.state.CreateTable(len(r), 0)
		for _, e := range r {
			table.Append(in.toLua(e))
		}
		return table
	}
	return lua.LFalse
}

// fromLua converts a script's result to a reply. It charges for each value, because a table can contain itself, or
// many references to another.
func (in *interpreter) fromLua(v lua.LValue, depth int) reply {
	if depth > maxReplyDepth {
		return in.view.refuse(unsupported("a deeply nested reply"))
	}
	text, _ := v.(lua.LString)
	if !in.charge(len(text)) {
		return in.view.refused
	}

	switch v := v.(type) {
	case lua.LNumber:
		return int64(v)
	case lua.LString:
		return strings.Clone(string(v))
	case lua.LBool:
		if v {
			return int64(1)
		}
	case *lua.LTable:
		if text, ok := v.RawGetString("err").(lua.LString); ok && in.charge(len(text)) {
			return redisError(strings.Clone(string(text)))
		}
		if text, ok := v.RawGetString("ok").(lua.LString); ok && in.charge(len(text)) {
			return status(strings.Clone(string(text)))
		}

		// As in Redis, an array ends at its first nil.
		list := []reply{}
		for i := 1; v.RawGet(lua.LNumber(i)) != lua.LNil && in.view.refused == ""; i++ {
			list = append(list, in.fromLua(v.RawGet(lua.LNumber(i)), depth+1))
		}
		return list
	}
	return nil
}
