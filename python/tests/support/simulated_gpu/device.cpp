// Registers the device "cuda" or "mps" in a CPU build of PyTorch. __init__.py builds and loads this.
#include <ATen/detail/CUDAHooksInterface.h>
#include <ATen/detail/MPSHooksInterface.h>
#include <pthread.h>
#include <torch/csrc/distributed/c10d/reducer_timer.hpp>
#include <torch/library.h>

#include "copies.h"

namespace {

template <class Interface, bool IsMps>
struct Hooks : Interface {
  void init() const override {}
  bool isBuilt() const override { return simulated.is_mps == IsMps; }
  bool isAvailable() const override { return isBuilt(); }
  bool hasPrimaryContext(c10::DeviceIndex) const override { return true; }
  c10::DeviceIndex deviceCount() const override { return simulated.gpus; }
  c10::DeviceIndex getCurrentDevice() const override { return current_device; }
  bool isPinnedPtr(const void* data) const override { return PinnedAllocator::has(data); }

  c10::Allocator* getPinnedMemoryAllocator() const override {
    static auto* allocator = new PinnedAllocator;
    return allocator;
  }
};

struct IgnoreWarnings : c10::WarningHandler {
  void process(const c10::Warning&) override {}
};

void record_stream(at::Tensor& tensor, c10::Stream stream) {
  keep_for_stream(tensor.storage().data_ptr(), stream);
}

// Registrations last as long as their library, so it is never destroyed.
torch::Library& library(const char* name, c10::DispatchKey key) {
  return *new torch::Library(torch::Library::IMPL, name, key, __FILE__, __LINE__);
}

template <c10::DeviceType Type>
void add_device(c10::DispatchKey key) {
  c10::SetAllocator(Type, new DeviceAllocator<Type>, 1);
  c10::impl::registerDeviceGuard(Type, new Streams<Type>);
  library("_", key).fallback(torch::CppFunction::makeFromBoxedFunction<run_kernel>());
  library("aten", key).impl("copy_", copy).impl("record_stream", record_stream);

  // Collectives run on gloo's CPU backend. PyTorch would warn that this replaces their kernels.
  IgnoreWarnings ignore;
  c10::WarningUtils::WarningHandlerGuard quiet(&ignore);
  torch::Library& collectives = library("c10d", key);
  for (const auto& op : c10::Dispatcher::singleton().getAllOpNames()) {
    if (op.name.starts_with("c10d::"))
      collectives.impl(op.name.c_str(), torch::CppFunction::makeFromBoxedFunction<run_kernel>());
  }
}

}  // namespace

namespace at {

struct CUDAHooks : Hooks<CUDAHooksInterface, false> {
  CUDAHooks(CUDAHooksArgs) {}
  bool hasCUDA() const override { return isBuilt(); }
};

struct MPSHooks : Hooks<MPSHooksInterface, true> {
  MPSHooks(auto...) {}  // the arguments depend on the version of PyTorch
  bool hasMPS() const override { return isBuilt(); }
  bool isOnMacOSorNewer(unsigned, unsigned) const override { return true; }
};

REGISTER_CUDA_HOOKS(CUDAHooks);
REGISTER_MPS_HOOKS(MPSHooks);

}  // namespace at

namespace c10d {

// DistributedDataParallel needs one for its statistics.
struct NoTimer : Timer {
  explicit NoTimer(c10::Device) {}
  std::optional<int64_t> measureDifference(Event, Event) override { return std::nullopt; }
};

C10_REGISTER_TYPED_CLASS(TimerRegistry, c10::kCUDA, NoTimer)

}  // namespace c10d

extern "C" {

void simulated_install() {
  // A DataLoader may fork while another thread has the lock.
  pthread_atfork([] { state_lock.lock(); }, [] { state_lock.unlock(); }, [] { state_lock.unlock(); });
  if (simulated.is_mps)
    add_device<c10::kMPS>(c10::DispatchKey::MPS);
  else
    add_device<c10::kCUDA>(c10::DispatchKey::CUDA);
}

// Loses the values, which FSDP does not need.
void simulated_resize(c10::StorageImpl* storage, int64_t bytes) {
  c10::Storage hidden(c10::Storage::use_byte_size_t(), bytes, c10::GetCPUAllocator(), true);
  storage->set_data_ptr_noswap(allocate_block(hidden, storage->device()));
  storage->set_nbytes(bytes);
}

void simulated_work(double seconds) {
  std::lock_guard guard(state_lock);
  enqueue(current_queue(current_device), "work", seconds);
}

}
