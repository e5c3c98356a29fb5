package redisgateway

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/wire"
)

// redisVersion is the version that drivers are told. From it on they use SET IFEQ and DELEX.
const redisVersion = "8.4.0"

// A connCommand concerns the connection, and cannot be part of a script or transaction.
type connCommand struct {
	arity int
	run   func(c *conn, args []string) reply
}

var connCommands = map[string]connCommand{
	"auth": {-2, (*conn).auth}, "hello": {-1, (*conn).hello}, "select": {2, (*conn).selectDB},
	"client": {-2, (*conn).client}, "info": {-1, (*conn).info}, "script": {-2, (*conn).script},
	"watch": {-2, (*conn).watch}, "unwatch": {1, (*conn).unwatch},
	"multi": {1, (*conn).multi}, "exec": {1, (*conn).exec}, "discard": {1, (*conn).discard},
	"quit": {-1, (*conn).closeAfterReply},
}

// dispatch returns the reply to a command, or the program that yields it.
func (c *conn) dispatch(args []string) reply {
	typed := args[0]
	name := strings.ToLower(typed)
	args[0] = name

	if c.authFailure != nil {
		c.repeatedFailures++
		c.quit = c.repeatedFailures == maxRepeatedFailures
		return c.authFailure
	}

	allowedBeforeAuth := name == "auth" || name == "hello" || name == "quit"
	if c.needsPassword() && !allowedBeforeAuth {
		return errNoAuth
	}

	p, failure := c.compile(typed, args)
	cmd, isConn := connCommands[name]
	allowedInTx := name == "exec" || name == "discard" || name == "multi" || name == "watch" || name == "quit"
	switch {
	case isConn && !fits(cmd.arity, args):
		failure = errArity(name)
	case isConn && c.tx.open && !allowedInTx:
		failure = unsupported(strings.ToUpper(name) + " in a transaction")
	case isConn:
		return cmd.run(c, args)
	}

	switch {
	case c.tx.open:
		return c.tx.add(p, args, failure)
	case failure != nil:
		return failure
	}
	return p
}

// needsPassword reports whether the gateway requires a password that the caller has not sent yet.
func (c *conn) needsPassword() bool { return c.srv.cfg.Private && c.secret == "" }

// compile returns the program for a command, or the reply that rejects it.
func (c *conn) compile(typed string, args []string) (program, reply) {
	name := args[0]
	cmd, isKey := keyCommands[name]
	switch {
	case isKey && fits(cmd.arity, args):
		return func(v *view) reply { return cmd.on(v, args) }, nil
	case (name == "eval" || name == "evalsha") && len(args) >= 3:
		return c.srv.eval(args), nil
	case (name == "ping" || name == "echo") && len(args) == 2:
		return constant(args[1]), nil
	case name == "ping" && len(args) == 1:
		return constant(status("PONG")), nil
	case isKey, name == "eval", name == "evalsha", name == "ping", name == "echo":
		return nil, errArity(name)
	case name == "eval_ro", name == "evalsha_ro":
		return nil, unsupported(strings.ToUpper(name))
	}
	return nil, unknownCommand(typed, args[1:])
}

func constant(r reply) program { return func(*view) reply { return r } }

func (c *conn) closeAfterReply([]string) reply {
	c.quit = true
	return replyOK
}

// auth ignores a user name, because the secret alone determines the identity.
func (c *conn) auth(args []string) reply {
	if len(args) > 3 {
		return errSyntax
	}
	if err := c.authenticate(args[len(args)-1]); err != nil {
		return err
	}
	return replyOK
}

// authenticate ends the connection's use unless the secret is accepted, so that each guess costs a connection and no
// pipelined command runs under another identity. The failure is also the reply to the commands that arrive shortly
// after it, because ioredis reports it only once its whole handshake is answered.
func (c *conn) authenticate(secret string) error {
	c.authFailure = c.checkSecret(secret)
	if c.authFailure != nil {
		c.authDeadline = time.Now().Add(authFailureGrace)
	}
	return c.authFailure
}

// checkSecret has the cluster check a secret, and makes it the connection's.
func (c *conn) checkSecret(secret string) error {
	cfg := &c.srv.cfg
	mayCarrySecrets := cfg.TLS != nil || cfg.PlainSecrets || secure.Local(c.raw)
	if !mayCarrySecrets {
		return refusef("the password was sent over an unencrypted connection: use TLS and rotate the secret, " +
			"or start the gateway with --plain-secrets")
	}
	if _, err := wire.AppendRequest(nil, &wire.Request{Op: wire.OpSecret, Text: []byte(secret)}); err != nil {
		return refusal("WRONGPASS the password must be a holdfast secret")
	}

	// The identity belongs to the session, so another secret needs another caller.
	c.disconnect()
	c.secret = secret
	c.authDeadline = time.Time{}
	if err := c.connect(); err != nil {
		return err
	}

	result := c.current.run(func(ctx context.Context) (reply, error) {
		return nil, translate(c.current.caller.client.Ping(ctx)) // the session may be older than a revocation
	})
	err, _ := result.(error)
	return err
}

func (c *conn) hello(args []string) reply {
	version := int64(2)
	if c.resp3 {
		version = 3
	}
	if len(args) > 1 {
		var ok bool
		version, ok = parseInt(args[1])
		if !ok {
			return redisError("ERR Protocol version is not an integer or out of range")
		}
		if version != 2 && version != 3 {
			return redisError("NOPROTO unsupported protocol version")
		}
	}

	var secret *string
	for rest := args[min(2, len(args)):]; len(rest) > 0; {
		switch option := strings.ToLower(rest[0]); {
		case option == "auth" && len(rest) >= 3:
			secret = &rest[2]
			rest = rest[3:]
		case option == "setname" && len(rest) >= 2:
			if r := c.setName(rest[1]); r != replyOK {
				return r
			}
			rest = rest[2:]
		default:
			return redisError(fmt.Sprintf("ERR Syntax error in HELLO option '%.128s'", rest[0]))
		}
	}

	if secret != nil {
		if err := c.authenticate(*secret); err != nil {
			return err
		}
	} else if c.needsPassword() {
		return errNoAuth
	}

	c.resp3 = version == 3
	return pairs{"server", "redis", "version", redisVersion, "proto", version, "id", c.id,
		"mode", "standalone", "role", "master", "modules", []reply{}}
}

func (c *conn) selectDB(args []string) reply {
	db, failure := parseDB(args[1])
	if failure != nil {
		return failure
	}
	c.db = db
	return replyOK
}

func (c *conn) setName(name string) reply {
	if strings.ContainsFunc(name, func(r rune) bool { return r < '!' || r > '~' }) {
		return redisError("ERR Client names cannot contain spaces, newlines or special characters.")
	}

	if name != c.name {
		c.disconnect() // the name is part of the session's label
		c.name = name
	}
	return replyOK
}

func (c *conn) client(args []string) reply {
	switch sub := strings.ToLower(args[1]); {
	case sub == "setname" && len(args) == 3:
		return c.setName(args[2])
	case sub == "getname" && len(args) == 2 && c.name == "":
		return nil
	case sub == "getname" && len(args) == 2:
		return c.name
	case sub == "id" && len(args) == 2:
		return c.id
	case sub == "setinfo" && len(args) == 4:
		return replyOK
	}
	return unknownSubcommand(args)
}

func unknownSubcommand(args []string) redisError {
	return redisError(fmt.Sprintf("ERR unknown subcommand '%.128s'. Try %s HELP. (%s)", args[1], strings.ToUpper(args[0]), purpose))
}

func (c *conn) info([]string) reply {
	return "# Server\r\nredis_version:" + redisVersion + "\r\nredis_mode:standalone\r\nholdfast_version:" + c.srv.cfg.Version +
		"\r\n\r\n# Persistence\r\nloading:0\r\n\r\n# Replication\r\nrole:master\r\nconnected_slaves:0\r\n" +
		"\r\n# Cluster\r\ncluster_enabled:0\r\n"
}
