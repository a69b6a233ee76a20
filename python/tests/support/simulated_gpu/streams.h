// Streams, events and the host's waits, as PyTorch asks a device for them.
#pragma once
#include <c10/core/impl/DeviceGuardImplInterface.h>

#include <atomic>
#include <thread>

#include "memory.h"

inline Position end_of(int queue) {
  std::lock_guard guard(state_lock);
  return queues[queue].end;
}

// The host has learned that the device is past a position.
inline void observe(const Position& position) {
  std::list<Transfer> finished;
  std::lock_guard guard(state_lock);
  host_position.advance_to(position);
  finish_transfers(finished, [](const Access& access) { return host_position.follows(access.operation); });
}

inline bool has_reached(const Position& position) {
  if (position.time > now())
    return false;
  observe(position);
  return true;
}

// PyTorch has released the GIL before it calls this.
inline void wait_for(const Position& position) {
  TORCH_CHECK(!simulated.is_capturing, "operation not permitted when stream is capturing");
  double left = position.time - now();
  {
    std::lock_guard guard(state_lock);
    simulated.synchronizations += is_main_thread();
    if (left > 0) {
      (is_main_thread() ? simulated.waits : simulated.other_waits)++;
      (is_main_thread() ? simulated.waited : simulated.other_waited) += left;
    }
  }
  std::this_thread::sleep_for(std::chrono::duration<double>(left));
  observe(position);
}

template <c10::DeviceType Type>
class Streams : public c10::impl::DeviceGuardImplInterface {
  using Device = c10::Device;
  using DeviceIndex = c10::DeviceIndex;
  using Stream = c10::Stream;

 public:
  c10::DeviceType type() const override { return Type; }
  DeviceIndex deviceCount() const noexcept override { return std::max<int>(1, simulated.gpus); }
  Device getDevice() const override { return {Type, current_device}; }
  void uncheckedSetDevice(Device device) const noexcept override { current_device = with_index(device).index(); }

  void setDevice(Device device) const override {
    TORCH_CHECK(device.index() < deviceCount(), "invalid device ordinal");
    uncheckedSetDevice(device);
  }

  Device exchangeDevice(Device device) const override {
    Device old = getDevice();
    setDevice(device);
    return old;
  }

  void synchronizeDevice(DeviceIndex device) const override {
    int first = (device < 0 ? current_device : device) * StreamsPerDevice;
    Position all;
    for (int queue = first; queue < first + StreamsPerDevice; queue++)
      all.advance_to(end_of(queue));
    wait_for(all);
  }

  // ---- Streams

  Stream getStream(Device device) const override { return stream(device, current_streams[with_index(device).index()]); }
  Stream getDefaultStream(Device device) const override { return stream(device, 0); }
  Stream getStreamFromGlobalPool(Device device, bool) const override { return getNewStream(device, 0); }
  bool queryStream(const Stream& stream) const override { return has_reached(end_of(queue_of(stream))); }
  void synchronizeStream(const Stream& stream) const override { wait_for(end_of(queue_of(stream))); }

  Stream getNewStream(Device device, int) const override {
    static std::array<std::atomic<int>, MaxDevices> created;
    return stream(device, 1 + created[with_index(device).index()]++ % (StreamsPerDevice - 1));
  }

  Stream exchangeStream(Stream next) const override {
    return stream(next.device(), std::exchange(current_streams[next.device_index()], next.id()));
  }

  // ---- Events. PyTorch passes null for one that was never recorded.

  void record(void** event, const Stream& stream, DeviceIndex device, c10::EventFlag) const override {
    TORCH_CHECK(device < 0 || device == stream.device_index(), "Event device does not match recording stream's device");
    std::lock_guard guard(state_lock);
    if (!*event)
      *event = new Position;
    Position& position = *static_cast<Position*>(*event);
    position = queues[queue_of(stream)].end;
    position.time = std::max(position.time, now());
  }

  void block(void* event, const Stream& stream) const override {
    Position position = recorded(event);
    std::lock_guard guard(state_lock);
    queues[queue_of(stream)].end.advance_to(position);
  }

  bool queryEvent(void* event) const override { return has_reached(recorded(event)); }
  void synchronizeEvent(void* event) const override { wait_for(recorded(event)); }
  double elapsedTime(void* first, void* last, DeviceIndex) const override { return 1000 * (recorded(last).time - recorded(first).time); }
  void destroyEvent(void* event, DeviceIndex) const noexcept override { delete static_cast<Position*>(event); }

  void recordDataPtrOnStream(const c10::DataPtr& data, const Stream& stream) const override { keep_for_stream(data, stream); }

 private:
  Device with_index(Device device) const { return device.has_index() ? device : getDevice(); }
  Stream stream(Device device, int id) const { return Stream(Stream::UNSAFE, with_index(device), id); }

  // A copy, because another thread may record the event again.
  static Position recorded(void* event) {
    std::lock_guard guard(state_lock);
    return event ? *static_cast<Position*>(event) : Position();
  }
};
