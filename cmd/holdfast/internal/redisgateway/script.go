package redisgateway

import (
	"crypto/fips140"
	"crypto/sha1" //nolint:gosec // Redis names scripts by it
	"encoding/hex"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/ast"
	"github.com/yuin/gopher-lua/parse"
)

const (
	maxScriptBytes     = 16 << 10
	maxScriptDepth     = 100 // of its syntax tree
	maxScriptNodes     = 2000
	maxScriptFunctions = 16
	scriptGeneration   = 128 // the cache holds at most twice as many scripts
	maxLoadsPerConn    = 64
)

// scriptCache holds the compiled scripts that were used most recently. Drivers send a script again after NOSCRIPT.
type scriptCache struct {
	mu         sync.Mutex
	young, old map[string]*lua.FunctionProto
}

func (c *scriptCache) get(sha string) *lua.FunctionProto {
	c.mu.Lock()
	code := c.young[sha]
	old := c.old[sha]
	c.mu.Unlock()

	if code == nil && old != nil {
		c.put(sha, old) // so that it survives the next change of generations
		return old
	}
	return code
}

func (c *scriptCache) put(sha string, code *lua.FunctionProto) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.young == nil || len(c.young) >= scriptGeneration {
		c.old = c.young
		c.young = map[string]*lua.FunctionProto{}
	}
	c.young[sha] = code
}

func (c *scriptCache) flush() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.young = nil
	c.old = nil
}

// scriptSHA returns the name of a script, which the Redis protocol defines as its SHA-1. The name authenticates nothing, so
// it is exempt from GODEBUG=fips140=only, under which SHA-1 panics.
func scriptSHA(source string) string {
	var sum [sha1.Size]byte
	fips140.WithoutEnforcement(func() {
		sum = sha1.Sum([]byte(source)) //nolint:gosec // as above
	})
	return hex.EncodeToString(sum[:])
}

// load returns a script's code from the cache, or compiles and adds it.
func (s *Server) load(sha, source string) (code *lua.FunctionProto, failure reply) {
	code = s.scripts.get(sha)
	if code != nil {
		return code, nil
	}

	turn := <-s.lua // compiling takes memory too
	defer func() { s.lua <- turn }()

	code, failure = compileScript(source)
	if failure == nil {
		s.scripts.put(sha, code)
	}
	return code, failure
}

func (c *conn) script(args []string) reply {
	switch sub := strings.ToLower(args[1]); {
	case sub == "load" && len(args) == 3:
		sha := scriptSHA(args[2])
		if c.srv.scripts.get(sha) == nil {
			c.loaded++
			if c.loaded > maxLoadsPerConn {
				c.quit = true // a driver that has met many evictions starts afresh
				return refusef("a connection may load %d scripts; %s", maxLoadsPerConn, purpose)
			}
		}

		if _, failure := c.srv.load(sha, args[2]); failure != nil {
			return failure
		}
		return sha
	case sub == "exists" && len(args) > 2:
		var found []reply
		for _, sha := range args[2:] {
			found = append(found, integer(c.srv.scripts.get(strings.ToLower(sha)) != nil))
		}
		return found
	case sub == "flush" && len(args) <= 3:
		c.srv.scripts.flush()
		return replyOK
	}
	return unknownSubcommand(args)
}

// eval returns the program for EVAL or EVALSHA.
func (s *Server) eval(args []string) program {
	keys, ok := parseInt(args[2])
	switch {
	case !ok:
		return constant(errNotInteger)
	case keys < 0:
		return constant(redisError("ERR Number of keys can't be negative"))
	case keys > int64(len(args)-3):
		return constant(redisError("ERR Number of keys can't be greater than number of args"))
	}

	// The code is found when the program first runs, so that a queued one holds only its arguments.
	var found atomic.Pointer[lua.FunctionProto]
	return func(v *view) reply {
		var failure reply
		code := found.Load()
		switch {
		case code != nil: // from an earlier run
		case args[0] == "eval":
			code, failure = s.load(scriptSHA(args[1]), args[1])
		default:
			code = s.scripts.get(strings.ToLower(args[1]))
			if code == nil {
				failure = redisError("NOSCRIPT No matching script. Please use EVAL.")
			}
		}

		if r, ok := failure.(refusal); ok {
			return v.refuse(r)
		}
		if failure != nil {
			return failure
		}
		found.Store(code)

		in := <-s.lua
		defer func() { s.lua <- in }()
		return in.run(v, code, args[3:3+keys], args[3+keys:])
	}
}

// compileScript checks a script against the limits and compiles it. A panic of the compiler counts as a syntax error.
func compileScript(source string) (code *lua.FunctionProto, failure reply) {
	if len(source) > maxScriptBytes {
		return nil, refusef("a script may have %d bytes; %s", maxScriptBytes, purpose)
	}

	syntaxError := func(cause any) reply {
		return redisError(fmt.Sprintf("ERR Error compiling script (new function): %.200v", cause))
	}
	defer func() {
		if cause := recover(); cause != nil {
			code = nil
			failure = syntaxError(cause)
		}
	}()

	chunk, err := parse.Parse(strings.NewReader(source), "user_script")
	if err != nil {
		return nil, syntaxError(err)
	}

	var w rewriter
	w.walk(reflect.ValueOf(chunk), 0)
	if w.problem != "" {
		return nil, unsupported(w.problem)
	}

	code, err = lua.Compile(chunk, "user_script")
	if err != nil {
		return nil, syntaxError(err)
	}
	return code, nil
}

// rewriter checks a syntax tree against the limits, and replaces each ".." with a call, because the interpreter's own
// concatenation allocates without bound.
type rewriter struct {
	nodes, functions int
	problem          string
}

func (w *rewriter) walk(v reflect.Value, depth int) {
	if w.problem != "" {
		return
	}
	switch v.Kind() {
	case reflect.Interface: // a statement or an expression
		w.nodes++
		if w.nodes > maxScriptNodes || depth > maxScriptDepth {
			w.problem = "a script of this size or depth"
		}
		if e, ok := v.Interface().(*ast.StringConcatOpExpr); ok {
			call := &ast.FuncCallExpr{Func: &ast.IdentExpr{Value: concatFunction}, Args: []ast.Expr{e.Lhs, e.Rhs}, AdjustRet: true}
			call.SetLine(e.Line())
			v.Set(reflect.ValueOf(call))
		}
		w.walk(v.Elem(), depth+1)
	case reflect.Pointer:
		if f, ok := v.Interface().(*ast.FunctionExpr); ok && f != nil {
			w.functions++
			if w.functions > maxScriptFunctions || f.ParList.HasVargs {
				w.problem = "a script with many functions, or with variable arguments,"
			}
		}
		w.walk(v.Elem(), depth)
	case reflect.Slice:
		for i := range v.Len() {
			w.walk(v.Index(i), depth)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if field := v.Field(i); field.CanInterface() {
				w.walk(field, depth)
			}
		}
	}
}
