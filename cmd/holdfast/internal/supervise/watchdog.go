//go:build unix

package supervise

import (
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"reflect"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// watchdog is the state of the watchdog process.
type watchdog struct {
	*job
	signals    chan os.Signal // those of Caught
	ttySignals chan os.Signal // apart from those, so that a burst of SIGWINCH cannot crowd out an interrupt
	onTerminal bool           // it has joined the command's group, to receive what is typed

	reports  chan state // the latest state that the supervisor has not been sent yet
	reported state
}

// RunWatchdog is the main function of the watchdog process. fd is its socket to the supervisor. It starts the command,
// and returns when the job is over.
func RunWatchdog(fd int) error {
	unix.CloseOnExec(fd)
	socket := openSocket(fd)
	in := gob.NewDecoder(socket)
	out := gob.NewEncoder(socket)

	// The command inherits the default action for each signal that is caught here. It can therefore read the terminal
	// even inside $(...) of an interactive bash, which ignores SIGTTIN there.
	w := &watchdog{signals: make(chan os.Signal, 16), ttySignals: make(chan os.Signal, 16), reports: make(chan state, 1)}
	exits := make(chan os.Signal, 1)
	signal.Notify(w.signals, Caught()...)
	signal.Notify(exits, unix.SIGCHLD)
	signal.Notify(w.ttySignals, unix.SIGTSTP, unix.SIGTTIN, unix.SIGTTOU, unix.SIGWINCH)
	isSubreaper := becomeSubreaper()
	_ = os.WriteFile("/proc/self/comm", []byte(WatchdogName), 0)

	var p plan
	err := out.Encode(greeting{Now: sinceBoot(), Exact: clockError() == nil})
	if err == nil {
		err = in.Decode(&p)
	}
	if errors.Is(err, io.EOF) { // the supervisor has decided against the start
		return nil
	}
	if err != nil {
		return fmt.Errorf("talk to the supervisor: %w", err)
	}

	w.job = newJob(p, state{LeaseEnd: p.LeaseEnd}, isSubreaper, newHost(0))
	w.start()
	_ = out.Encode(w.state)
	if w.Over {
		return nil
	}
	signal.Notify(w.signals, unix.SIGHUP) // even under nohup, now that the command has inherited that

	sent := make(chan struct{})
	go func() { // a suspended supervisor reads nothing, and must not block the deadlines
		defer close(sent)
		for s := range w.reports {
			_ = out.Encode(s)
		}
	}()
	w.loop(receive[order](in), exits)
	close(w.reports)
	<-sent

	if w.Shelters {
		shelterDaemons(socket)
	}
	return nil
}

// start starts the command, or else sets Over.
func (w *watchdog) start() {
	w.StartedAt = sinceBoot()
	if w.StartedAt >= w.leaseLimit() { // the supervisor was paused after its last check
		w.Over = true
		return
	}

	if err := w.fork(); err != nil {
		w.StartError = err.Error()
		w.Over = true
		return
	}

	first, _ := readProcess(w.First)
	w.Groups = []int{w.plan.Group}
	w.FirstBorn = first.born
}

func (w *watchdog) fork() (err error) {
	sys := &syscall.SysProcAttr{Setpgid: true, Pgid: w.plan.Group}
	if w.plan.Foreground {
		tty, err := os.OpenFile("/dev/tty", os.O_RDWR|unix.O_NOCTTY, 0)
		if err != nil {
			return err
		}
		defer tty.Close()
		sys.Foreground = true
		sys.Ctty = int(tty.Fd())
		w.join(w.plan.Group)
	}

	w.First, err = syscall.ForkExec(w.plan.Path, w.plan.Args, &syscall.ProcAttr{Env: w.plan.Env, Files: []uintptr{0, 1, 2}, Sys: sys})
	if err != nil {
		return &os.PathError{Op: "fork/exec", Path: w.plan.Path, Err: err}
	}
	return nil
}

// An event is the cause of a step.
type event struct {
	kind   eventKind
	order  order
	signal os.Signal
}

type eventKind int

const (
	eventPoll           eventKind = iota // the time of nextStep has passed
	eventChild                           // a child has exited or stopped
	eventOrder                           // the supervisor has sent order
	eventSupervisorGone                  // the supervisor's socket is closed
	eventSignal                          // signal has come from watchdog.signals
	eventTTYSignal                       // signal has come from watchdog.ttySignals
)

// loop takes a step after each event, until the job is over.
func (w *watchdog) loop(orders <-chan order, exits <-chan os.Signal) {
	timer := time.NewTimer(minPollInterval)
	defer timer.Stop()
	for !w.Over {
		select {
		case o, open := <-orders:
			if open {
				w.step(event{kind: eventOrder, order: o})
			} else {
				orders = nil
				w.step(event{kind: eventSupervisorGone})
			}
		case sig := <-w.signals:
			w.step(event{kind: eventSignal, signal: sig})
		case sig := <-w.ttySignals:
			w.step(event{kind: eventTTYSignal, signal: sig})
		case <-exits:
			w.step(event{kind: eventChild})
		case <-timer.C:
			w.step(event{kind: eventPoll})
		}

		if w.Over && !w.LeftRunning { // an enclosing lock must adopt the members that are left
			_, daemons := w.classify()
			w.Shelters = len(daemons) > 0 && isNested()
		}
		if w.Over && w.onTerminal {
			w.returnTerminal()
		}
		w.report()
		timer.Reset(w.nextStep())
	}
}

// step handles one event, and the signals that have arrived meanwhile. The tests call it on a simulated kernel.
func (w *watchdog) step(e event) {
	if e.kind == eventPoll && w.glance() {
		return
	}

	w.look()
	switch e.kind {
	case eventOrder:
		w.handleOrder(e.order)
	case eventSupervisorGone: // the grace period is that of a lease that runs out
		w.LeaseEnd = min(w.LeaseEnd, w.now+w.plan.Lead)
		w.end("the supervisor is gone")
	case eventSignal:
		w.handleSignal(e.signal)
	case eventTTYSignal:
		if !w.onTerminal { // it comes from "pkill -P": gunicorn and nginx take orders by these signals
			w.signalFirst(e.signal.(syscall.Signal))
		}
	}

	if w.onTerminal && w.hasLostAParent() {
		w.kernel.flushSignals() // an exit can overtake the Ctrl-C that has caused it
	}
	for len(w.signals) > 0 {
		w.handleSignal(<-w.signals)
	}
	w.act()
}

// returnTerminal gives the foreground back to the supervisor's group, and then counts a Ctrl-C that has come since the
// last step. If only the supervisor took the foreground back, a Ctrl-C before that would be lost, and the calling
// script would go on.
func (w *watchdog) returnTerminal() {
	file, err := os.OpenFile("/dev/tty", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		return
	}
	tty := &terminal{file: file}
	defer tty.close()
	if tty.foreground() != unix.Getpgrp() {
		return
	}
	_ = unix.IoctlSetPointerInt(int(file.Fd()), unix.TIOCSPGRP, w.kernel.groupOf(os.Getppid()))

	flushSignals()
	for len(w.signals) > 0 {
		sig := <-w.signals
		if sig == unix.SIGINT && !w.isRepeat(unix.SIGINT, w.now) {
			w.CtrlCs++
		}
	}
}

func (w *watchdog) handleOrder(o order) {
	w.obey(o)

	// To an interactive shell, which has a group of its own, Ctrl-C is no request to stop.
	isShellsGroup := func() bool { return o.Group == w.First && w.kernel.isShell(w.First) }
	if o.Kind == orderFollow && !isShellsGroup() {
		w.join(o.Group)
	}
}

func (w *watchdog) join(group int) {
	if unix.Setpgid(0, group) == nil {
		w.onTerminal = true
	}
}

// handleSignal handles a signal that the watchdog itself has received. Outside the command's group, that signal was
// meant for the supervisor's child or the command's parent, as with "pkill -P".
func (w *watchdog) handleSignal(received os.Signal) {
	sig := received.(syscall.Signal)
	switch {
	case sig == unix.SIGHUP || !Stops(sig): // a reload
		w.signalFirst(sig)
	case !w.onTerminal:
		w.stop(sig, w.now, false)
	case sig != unix.SIGTERM: // that is no stop, because successful scripts end their helpers with "kill 0"
		w.stopTyped(sig)
	}
}

// report queues the state for the supervisor if it has changed. It replaces a state that is still queued.
func (w *watchdog) report() {
	if reflect.DeepEqual(w.state, w.reported) {
		return
	}
	w.reported = w.clone()
	select {
	case <-w.reports:
	default:
	}
	w.reports <- w.reported
}

// shelterDaemons keeps the daemons as this process's children for as long as an enclosing lock runs, and turns this
// process into a daemon. The enclosing lock would otherwise adopt them late, and take them for the workers of a master.
func shelterDaemons(socket *os.File) {
	parentsGroup, _ := unix.Getpgid(os.Getppid())
	_ = unix.Setpgid(0, parentsGroup) // the leader of a group cannot create a session
	_, _ = unix.Setsid()
	socket.Close()
	for _, fd := range listIDs("/proc/self/fd") { // the readers of inherited pipes wait for their end
		flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFD, 0)
		if err == nil && flags&unix.FD_CLOEXEC == 0 {
			_ = unix.Close(fd)
		}
	}

	for waitAll(func(int, unix.WaitStatus) {}) && isNested() {
		time.Sleep(time.Second)
	}
}

// receive returns the values that in decodes. The channel is closed when the peer is gone.
func receive[T any](in *gob.Decoder) <-chan T {
	values := make(chan T)
	go func() {
		defer close(values)
		for {
			var value T
			if in.Decode(&value) != nil {
				return
			}
			values <- value
		}
	}()
	return values
}

// openSocket returns a file whose Close also ends a pending Read.
func openSocket(fd int) *os.File {
	_ = unix.SetNonblock(fd, true)
	return os.NewFile(uintptr(fd), "socket")
}
