// Command tracing puts the wait for a lock, and the time that it is held, into an OpenTelemetry trace, which it prints.
package main

import (
	"context"
	"log"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/exporters/stdout/stdouttrace"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"github.com/holdfast-lock/holdfast/client"
)

// tracedDo is Client.Do with one span for the wait and one for the hold. The job's spans are children of the latter.
func tracedDo(ctx context.Context, tracer trace.Tracer, cl *client.Client, key string,
	job func(context.Context) error, opts ...client.AcquireOption,
) error {
	withKey := trace.WithAttributes(attribute.String("holdfast.key", key))
	_, span := tracer.Start(ctx, "holdfast.wait", withKey)
	defer func() { span.End() }() // the wait if it failed, and otherwise the hold
	err := cl.Do(ctx, key, func(ctx context.Context) error {
		span.End()
		ctx, span = tracer.Start(ctx, "holdfast.hold", withKey)
		span.SetAttributes(attribute.Int64("holdfast.token", int64(client.Token(ctx))))
		return job(ctx)
	}, opts...)
	if err != nil {
		span.SetStatus(codes.Error, err.Error())
	}
	return err
}

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	exporter, err := stdouttrace.New()
	if err != nil {
		return err
	}
	tracer := sdktrace.NewTracerProvider(sdktrace.WithSyncer(exporter)).Tracer("example")
	cl, err := client.OpenFromEnv(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	ctx, span := tracer.Start(ctx, "report")
	defer span.End()
	return tracedDo(ctx, tracer, cl, "report", func(context.Context) error {
		time.Sleep(100 * time.Millisecond)
		return nil
	})
}
