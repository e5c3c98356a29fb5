//go:build integration

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

func TestSpans(t *testing.T) {
	virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		recorder := tracetest.NewSpanRecorder()
		tracer := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(recorder)).Tracer("test")
		ctx, root := tracer.Start(t.Context(), "root")
		cl := c.Client()
		c.Leader().Dial().Lock("job", 5)
		var inJob trace.SpanContext
		for _, want := range []error{client.ErrTimeout, nil, errors.New("job failed")} {
			err := tracedDo(ctx, tracer, cl, "job", func(ctx context.Context) error {
				inJob = trace.SpanContextFromContext(ctx)
				time.Sleep(7 * time.Second)
				return want
			}, client.WithWait(3*time.Second))
			if !errors.Is(err, want) {
				t.Fatalf("got %v, want %v", err, want)
			}
		}
		var got []string
		spans := recorder.Ended()
		for _, s := range spans {
			took := s.EndTime().Sub(s.StartTime()).Round(time.Second)
			got = append(got, fmt.Sprintf("%s %v %v", s.Name(), took, s.Status().Code))
			if !s.Parent().Equal(root.SpanContext()) {
				t.Errorf("%s is not a child of the caller's span", s.Name())
			}
		}
		want := []string{
			"holdfast.wait 3s Error",
			"holdfast.wait 2s Unset", "holdfast.hold 7s Unset",
			"holdfast.wait 0s Unset", "holdfast.hold 7s Error",
		}
		if !slices.Equal(got, want) {
			t.Fatalf("got the spans %q, want %q", got, want)
		}
		if !inJob.Equal(spans[len(spans)-1].SpanContext()) {
			t.Error("the job does not run in the span of the hold")
		}
	})
}
