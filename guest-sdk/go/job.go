package hostd

import (
	"bytes"
	"encoding/binary"
	"iter"
	"math"
	"reflect"
	"slices"
	"time"
	"unsafe"

	"hostd.local/sdk/internal/codec"
	"hostd.local/sdk/internal/host"
)

// A job is a row with a random token and its state, and a timer for its next step. The timer's id is the row's key and the
// token, so a timer of the plugin is never taken for a step, also if a client chooses its id.
//
// hostd removes a timer before its handler runs, and drops all writes of a handler that fails. So a row without a timer is
// a job that has failed.
const tokenSize = 16

// stepping is the time of a job's timer while its step runs, so that the step sees its job as running. If the timer has
// changed afterwards, the step has started or cancelled its own job. It is not the last time, at which long delays end.
const stepping = math.MaxUint64 - 1

// Job is a kind of work that is done in steps. There is one job for each key of the type K, with a state of the type S.
type Job[K, S any] struct{ job job }

type job struct {
	name       string
	prefix     []byte
	key, state *codec.Type
	step       func(timer string, row, state []byte) error
}

// JobStatus says whether a job runs.
type JobStatus uint8

const (
	// JobIdle means that the job was never started, is done, or was cancelled.
	JobIdle JobStatus = iota
	// JobRunning means that it will run another step.
	JobRunning
	// JobFailed means that its last step failed and had no effect. `hostctl timer list` shows why. The job stays so until
	// it is started again, cancelled or retried.
	JobFailed
)

// NewJob declares a kind of jobs. The function does a bounded piece of the work, changes the state for the next step, and
// says whether the job is done. Each step is atomic and has the fuel of a command; other commands run between the steps.
// If a step starts or cancels its own job, as with [Job.StartAfter] for a periodic one, that replaces its state and done.
//
// K is [None], a string, bytes, an integer, a decimal, a UUID, a bool, a [Timestamp], a [Date], a [Time] or a [Tuple] of those.
// S is any type that can be stored, with maps only inside structs. The name and both types are part of the stored data.
func NewJob[K, S any](name string, step func(ctx *Context, key K, state *S) (done bool, err error)) *Job[K, S] {
	j := new(Job[K, S])
	j.job.declare(name, reflect.TypeFor[K](), reflect.TypeFor[S]())
	j.job.step = func(timer string, row, stored []byte) error {
		var key K
		var state S
		j.job.decodeKey(row, codec.Pointer(&key))
		j.job.decodeState(stored, codec.Pointer(&state))
		host.SetTimer(timer, stepping)
		done, err := step(&current, key, &state)
		switch due, isSet := host.Timer(timer); {
		case err != nil, !isSet, due != stepping:
		case done:
			cancelJob(row)
		default:
			j.job.start(row, 0, codec.Pointer(&state))
		}
		return err
	}
	return j
}

// Start starts the job with this key. Its first step runs after this command. A job that has failed continues with
// this state. To replace the state of a running job, cancel it first: otherwise the command fails.
func (j *Job[K, S]) Start(ctx *Context, key K, state S) { j.StartAt(ctx, key, state, 0) }

// StartAfter is [Job.StartAt] for the time after a delay.
func (j *Job[K, S]) StartAfter(ctx *Context, key K, state S, delay time.Duration) {
	j.StartAt(ctx, key, state, ctx.Now().Add(delay))
}

// StartAt is [Job.Start], but the first step waits until this time. The job counts as running meanwhile, and starting it
// again replaces the time.
func (j *Job[K, S]) StartAt(_ *Context, key K, state S, at Time) {
	j.job.start(j.row(key), at, codec.Pointer(&state))
}

// Cancel makes the job idle, and says whether it was running or had failed. What its steps have done stays.
func (j *Job[K, S]) Cancel(_ *Context, key K) bool { return cancelJob(j.row(key)) }

// Status returns the status of the job with this key, and its state unless it is idle.
func (j *Job[K, S]) Status(_ Reader, key K) (status JobStatus, state S) {
	row := j.row(key)
	token, stored := readJob(row)
	if token == nil {
		return JobIdle, state
	}
	j.job.decodeState(stored, codec.Pointer(&state))
	if _, isSet := host.Timer(timerID(row, token)); isSet {
		return JobRunning, state
	}
	return JobFailed, state
}

// Keys yields the keys of all jobs that run or have failed, in order.
func (j *Job[K, S]) Keys(Reader) iter.Seq[K] {
	return func(yield func(K) bool) {
		rows := Prefix(j.job.prefix)
		rows.KeysOnly = true
		for row := range host.Scan(host.Range(rows)) {
			var key K
			if j.job.decodeKey(row, codec.Pointer(&key)); !yield(key) {
				return
			}
		}
	}
}

func (j *Job[K, S]) row(key K) []byte {
	return j.job.key.AppendJobKey(j.job.prefix, codec.Pointer(&key))
}

func (j *job) declare(name string, key, state reflect.Type) {
	place := "job " + name
	declare(place)
	j.name, j.prefix = name, codec.Prefix(tagJob, name)
	j.key, j.state = codec.Stored(key, place), jobState(state, place)
	if !j.key.IsJobKey() {
		codec.Mistake(place, "%v cannot be its key; use hostd.None, a string, bytes, an integer, or a hostd.Tuple of those", key)
	}
	if name == "" || slices.ContainsFunc(declared.jobs, func(other *job) bool { return other.name == name }) {
		codec.Mistake(place, "it needs a name that no other job has")
	}
	declared.jobs = append(declared.jobs, j)
}

func jobState(goType reflect.Type, place string) *codec.Type {
	state := codec.Stored(goType, place)
	if !state.IsJobState() {
		codec.Mistake(place, "%v cannot be its state; put the map into a struct", goType)
	}
	return state
}

func (j *job) decodeKey(row []byte, key unsafe.Pointer) {
	// A copy, because a step may change the bytes of its key.
	if rest, ok := j.key.CutJobKey(bytes.Clone(row[len(j.prefix):]), key); !ok || len(rest) > 0 {
		panic("the key of a job '" + j.name + "' is no " + j.key.Go.String())
	}
}

func (j *job) decodeState(stored []byte, state unsafe.Pointer) {
	if !j.state.DecodeJobState(stored, state) {
		panic("the state of a job '" + j.name + "' is no " + j.state.Go.String() + "; convert it in a step of a migration")
	}
}

func (j *job) start(row []byte, at Time, state unsafe.Pointer) {
	token, _ := readJob(row)
	for len(token) < tokenSize {
		token = binary.LittleEndian.AppendUint64(token, host.Random())
	}
	host.Put(row, j.state.AppendJobState(token, state))
	// A time in the past counts as the next nanosecond: after all timers that are due.
	host.SetTimer(timerID(row, token), uint64(at))
}

// readJob returns nil for an idle job.
func readJob(row []byte) (token, state []byte) {
	value, _ := host.Get(row)
	if len(value) < tokenSize {
		return nil, nil
	}
	return value[:tokenSize:tokenSize], value[tokenSize:]
}

func timerID(row, token []byte) string { return string(row) + string(token) }

func cancelJob(row []byte) bool {
	token, _ := readJob(row)
	if token != nil {
		host.CancelTimer(timerID(row, token))
		host.Delete(row)
	}
	return token != nil
}

// runStep runs a step of the job that a due timer belongs to, if it belongs to one.
func runStep(id []byte) (isJob bool, err error) {
	if len(id) <= tokenSize || id[0] != tagJob {
		return false, nil
	}
	row := id[:len(id)-tokenSize]
	token, state := readJob(row)
	if !bytes.Equal(token, id[len(row):]) {
		return false, nil
	}
	for _, j := range declared.jobs {
		if bytes.HasPrefix(row, j.prefix) {
			return true, j.step(string(id), row, state)
		}
	}
	name, _, _ := bytes.Cut(row[1:], []byte{0, 0})
	return true, Reject("unknown_job", "a job '%s' is due, and no hostd.NewJob has this name", name)
}
