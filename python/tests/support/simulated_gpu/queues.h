// The queue of each stream: when its work will end, and which work of other streams is ordered before it.
//
// Values are computed at once. Work only moves the end of its queue, and the host sleeps until then when it has to wait.
// Order is a vector clock (Fidge 1988, Mattern 1989), so it does not depend on time.
#pragma once
#include <c10/core/Stream.h>

#include <algorithm>
#include <array>
#include <string>

#include "state.h"

// Like PyTorch, the device hands out its side streams in turn. Stream 0 is the default stream.
constexpr int MaxDevices = 8, StreamsPerDevice = 33, QueueCount = MaxDevices * StreamsPerDevice;

inline thread_local c10::DeviceIndex current_device = 0;
inline thread_local std::array<int, MaxDevices> current_streams = {};

// An operation: the queue, and the number that it has there.
struct Operation {
  int queue;
  int64_t number;
  const char* name;
};

// A point in a queue, which an event records.
struct Position {
  double time = 0;
  std::array<int64_t, QueueCount> clock = {};  // for each queue, how many of its operations are ordered before this point

  bool follows(const Operation& operation) const { return clock[operation.queue] >= operation.number; }

  void advance_to(const Position& other) {
    time = std::max(time, other.time);
    for (int i = 0; i < QueueCount; i++)
      clock[i] = std::max(clock[i], other.clock[i]);
  }
};

struct Queue {
  Position end;
  double end_of_work = 0;  // earlier than the end while the queue waits for an event
};

inline std::array<Queue, QueueCount> queues;

// What the host has waited for. All threads share it, because the device cannot see how they tell each other.
inline Position host_position;

inline int queue_of(const c10::Stream& stream) {
  return stream.device_index() * StreamsPerDevice + stream.id();
}

inline int current_queue(c10::DeviceIndex device) {
  return device * StreamsPerDevice + current_streams[device];
}

inline std::string describe(const Operation& operation) {
  return c10::str(operation.name, " on stream ", operation.queue % StreamsPerDevice, " of device ", operation.queue / StreamsPerDevice);
}

// The rest of this file needs the lock.

inline bool has_ended_before(const Operation& operation, int queue) {
  return host_position.follows(operation) || queues[queue].end.follows(operation);
}

inline Operation enqueue(int index, const char* name, double seconds) {
  Queue& queue = queues[index];
  double start = std::max(queue.end.time, now());
  if (index % StreamsPerDevice == 0) {
    simulated.busy += seconds;
    simulated.idle += queue.end_of_work > 0 ? start - queue.end_of_work : 0;
  }
  queue.end.time = queue.end_of_work = start + seconds;
  return {index, ++queue.end.clock[index], name};
}
