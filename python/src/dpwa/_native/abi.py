"""ctypes declarations of the engine's C interface. Generated from dpwa.h by generate_abi.py; do not edit."""
import ctypes
from ctypes import POINTER, c_char_p, c_double, c_float, c_int32, c_int64, c_uint8, c_uint32, c_void_p
from typing import Any

Callback = ctypes.CFUNCTYPE(None, c_void_p)


class Sized(ctypes.Structure):
    """A structure whose first member is its size. The constructor sets that, and takes the other members."""

    def __init__(self, *values: Any, **members: Any) -> None:
        super().__init__(ctypes.sizeof(self), *values, **members)


ABI = 13
BUFFERS = 4
OK = 0
PENDING = 1
TENSORS = 2
CONFIGURATION = 3
ADDRESS = 4
ARGUMENT = 5
STATE = 6
INTERNAL = 7
PARAMETER = 1
STATISTIC = 2
FOREIGN = 3
BUFFER = 4
MOVING_AVERAGE = 5
OWN = 0
EXCHANGED = 1
FROZEN = 2
AVERAGED = 0
SKIPPED = 1
NO_PEER = 2
TIMED_OUT = 3
REJECTED = 4
IN_PROGRESS = 5
UNREACHABLE = 6
DIVIDED = 1
OWN_DATA = 2
COUNTED = 3
STREAM = 4
STEPS = 0
EPOCHS = 1
DONE = 1
REFUSED = 2
RESET = 0
VISIT = 1
RECEIVE = 2
TO_ALL = 0
TO_ONE = 1
TO_NAMED = 2
LOAD = 0
STORE = 1
SYNCHRONIZE = 2
QUEUE = 3
REPAIR = 4
READ = 0
ADD = 1
ADD_TO_VARIANCE = 2
UPDATE = 3
CREATE = 0
TRAIN = 1
EVALUATE = 2


class Tensor(Sized):
    _fields_ = [("size", c_uint32), ("kind", c_int32), ("name", c_char_p), ("type", c_char_p), ("shape", POINTER(c_int64)),
                ("strides", POINTER(c_int64)), ("rank", c_int32), ("is_frozen", c_int32), ("data", c_void_p), ("problem", c_char_p),
                ("has_optimizer", c_int32)]


class Call(ctypes.Structure):
    _fields_ = [("event", c_int32), ("index", c_int32), ("length", c_int32), ("workers", c_int32), ("rank", c_int32), ("steps", c_int32),
                ("bytes", c_int32), ("budget", c_double), ("seed", c_int64), ("tensor", c_char_p), ("peer", c_char_p), ("data", c_void_p)]


class Method(Sized):
    _fields_ = [("size", c_uint32), ("visit_interval", c_int32), ("requires_common_model", c_int32), ("answer", c_int32),
                ("name", c_char_p), ("call", Callback), ("context", c_void_p), ("instance", c_int64), ("current", Call)]


class Options(Sized):
    _fields_ = [("size", c_uint32), ("include_frozen", c_int32), ("name", c_char_p), ("config", c_char_p), ("include", c_char_p),
                ("exclude", c_char_p), ("environment", POINTER(c_char_p)), ("starts_from_first", c_int32), ("ranks", c_int32),
                ("method", c_char_p), ("custom_method", POINTER(Method))]


class Memory(ctypes.Structure):
    _fields_ = [("data", c_void_p), ("bytes", c_int64)]


class Update(ctypes.Structure):
    _fields_ = [("index", c_int32), ("scale", c_float), ("offset", c_float)]


class Range(ctypes.Structure):
    _fields_ = [("tensor", c_int64), ("start", c_int64), ("bytes", c_int64), ("action", c_int64), ("buffer", c_int64), ("offset", c_int64)]


class Staging(Sized):
    _fields_ = [("size", c_uint32), ("count", c_int32), ("tensors", POINTER(Memory)), ("copy", Callback), ("context", c_void_p),
                ("ranges", POINTER(Range)), ("range_count", c_int32), ("request", c_int32), ("answer", c_int32), ("wants_buffers", c_int32),
                ("buffer_bytes", c_int64), ("buffers", POINTER(c_void_p)), ("ticket", c_int64)]


class Result(Sized):
    _fields_ = [("size", c_uint32), ("outcome", c_int32), ("model_was_replaced", c_int32), ("reserved", c_int32), ("factor", c_double),
                ("clock", c_double), ("peer_clock", c_double), ("peer_loss", c_double), ("waited", c_double), ("bytes", c_int64),
                ("peer", c_char_p), ("reason", c_char_p)]


class Plan(Sized):
    _fields_ = [("size", c_uint32), ("data", c_int32), ("unit", c_int32), ("shards", c_int32), ("batch", c_int32), ("prefetch", c_int32),
                ("samples", c_int64), ("length", c_double), ("steps_done", c_double), ("seed", c_int64)]


class Metrics(ctypes.Structure):
    _fields_ = [("step", c_double), ("epoch", c_double), ("samples", c_int64), ("tokens", c_int64), ("loss_steps", c_int64),
                ("loss_sum", c_double)]


class Position(Sized):
    _fields_ = [("size", c_uint32), ("is_ending", c_int32), ("clock", c_double), ("progress", c_double), ("steps", c_int64),
                ("metrics", Metrics)]


class StepState(Sized):
    _fields_ = [("size", c_uint32), ("consumed", c_int32), ("counted", c_int32), ("continues", c_int32), ("is_main", c_int32),
                ("is_first", c_int32), ("has_messages", c_int32), ("has_schedules", c_int32), ("loss", c_double), ("tokens", c_int64),
                ("clock", c_double), ("progress", c_double), ("steps", c_int64), ("relative_size", c_double), ("adam_factor", c_double),
                ("metrics", Metrics)]


class Batch(Sized):
    _fields_ = [("size", c_uint32), ("count", c_int32), ("positions", POINTER(c_int64)), ("seed", c_int64), ("founder_batch", c_int32),
                ("fresh", c_int32), ("shard", c_int32), ("shards", c_int32), ("shard_length", c_int64), ("first_unread", c_int64)]


class Hashes(Sized):
    _fields_ = [("size", c_uint32), ("first_batches", c_uint32), ("order", c_uint32), ("content_parts", c_uint32), ("content", c_uint32),
                ("frozen_parts", c_uint32), ("frozen", c_uint32)]


class Schedule(Sized):
    _fields_ = [("size", c_uint32), ("interval", c_int32), ("declared", c_double), ("steps", c_double), ("epochs", c_double),
                ("stretch", c_double), ("accumulation", c_int32), ("is_by_epoch", c_int32), ("rate", c_double)]


class Outage(ctypes.Structure):
    _fields_ = [("rank", c_int32), ("is_pause", c_int32), ("start", c_double), ("end", c_double)]


class Point(ctypes.Structure):
    _fields_ = [("time", c_double), ("steps", c_int64), ("loss", c_double), ("evaluation", c_double), ("consensus_distance", c_double),
                ("bytes_sent", c_int64)]


class Simulation(Sized):
    _fields_ = [("size", c_uint32), ("workers", c_int32), ("points", c_int32), ("seed", c_int32), ("duration", c_double),
                ("step_time", c_double), ("bytes_per_second", c_double), ("latency", c_double), ("message_loss", c_double),
                ("speeds", POINTER(c_double)), ("outages", POINTER(Outage)), ("speed_count", c_int32), ("outage_count", c_int32),
                ("config", c_char_p), ("method", c_char_p), ("custom_method", POINTER(Method)), ("call", Callback), ("context", c_void_p),
                ("task", c_int32), ("rank", c_int32), ("world_size", c_int32), ("answer", c_int32), ("progress", c_double),
                ("value", c_double), ("tensors", POINTER(Tensor)), ("memory", POINTER(Memory)), ("count", c_int32)]


#: the result and the parameters of each function
FUNCTIONS: Any = {
    "dpwa_abi": (c_int32, []),
    "dpwa_error": (c_char_p, []),
    "dpwa_sockets": (c_int32, [POINTER(POINTER(c_uint8)), POINTER(c_int32)]),
    "dpwa_worker_info": (c_int32, [POINTER(Options), POINTER(c_int32), POINTER(c_int32), POINTER(c_int32)]),
    "dpwa_open": (c_int32, [POINTER(Options), POINTER(Tensor), c_int32, POINTER(c_uint8), POINTER(c_int64)]),
    "dpwa_accepts": (c_int32, [c_int64, c_char_p, POINTER(c_int32)]),
    "dpwa_set_staging": (c_int32, [c_int64, POINTER(Staging)]),
    "dpwa_arrived": (c_int32, [c_int64, c_int64]),
    "dpwa_close": (c_int32, [c_int64]),
    "dpwa_update_send": (c_int32, [c_int64, POINTER(Memory), c_int32, c_double, c_int32]),
    "dpwa_update_wait": (c_int32, [c_int64, POINTER(Memory), c_int32, c_double, c_int32, POINTER(Result)]),
    "dpwa_weights_loaded": (c_int32, [c_int64, POINTER(Memory), c_int32]),
    "dpwa_add_samples": (c_int32, [c_int64, c_int64]),
    "dpwa_begin_plan": (c_int32, [c_int64, POINTER(Plan)]),
    "dpwa_continues": (c_int32, [c_int64, POINTER(Memory), c_int32, c_int32, POINTER(c_int32)]),
    "dpwa_step": (c_int32, [c_int64, POINTER(Memory), c_int32, c_int32, POINTER(StepState)]),
    "dpwa_describe_data": (c_int32, [c_int64, POINTER(Hashes)]),
    "dpwa_schedule_pace": (c_int32, [POINTER(Schedule)]),
    "dpwa_publish_schedules": (c_int32, [c_int64, c_char_p]),
    "dpwa_take_schedules": (c_int32, [c_int64, POINTER(c_char_p)]),
    "dpwa_progress": (c_int32, [c_int64, POINTER(Position)]),
    "dpwa_draw": (c_int32, [c_int64, c_int32, POINTER(Batch)]),
    "dpwa_shard_ended": (c_int32, [c_int64, c_int64]),
    "dpwa_shuffle": (c_int32, [c_int64, c_int64, POINTER(c_int64), c_int32]),
    "dpwa_consume": (c_int32, [c_int64]),
    "dpwa_discard": (c_int32, [c_int64, c_int32]),
    "dpwa_next_batch": (c_int32, [c_int64, POINTER(c_int64), POINTER(c_int32)]),
    "dpwa_end_training": (c_int32, [c_int64, c_char_p]),
    "dpwa_final_merge": (c_int32, [c_int64, POINTER(Memory), c_int32, c_double, c_double, c_int32, c_int32, POINTER(c_int64)]),
    "dpwa_merge_result": (c_int32, [c_int64, POINTER(c_char_p)]),
    "dpwa_begin_save": (c_int32, [c_int64, c_char_p]),
    "dpwa_await_saver": (c_int32, [c_int64, c_int32, POINTER(c_int32)]),
    "dpwa_take_final_model": (c_int32, [c_int64, POINTER(Memory), c_int32, c_int32]),
    "dpwa_linger": (c_int32, [c_int64, c_int32]),
    "dpwa_temporary_path": (c_int32, [c_int64, c_char_p, POINTER(c_char_p)]),
    "dpwa_confirm_save": (c_int32, [c_int64, c_char_p, c_char_p, POINTER(c_char_p)]),
    "dpwa_fail_save": (c_int32, [c_int64]),
    "dpwa_free_merge": (None, [c_int64]),
    "dpwa_bootstrap": (c_int32, [c_int64, POINTER(Memory), c_int32, c_int32, POINTER(Result)]),
    "dpwa_save": (c_int32, [c_int64, c_void_p, POINTER(c_int64)]),
    "dpwa_load": (c_int32, [c_int64, c_void_p, c_int64]),
    "dpwa_rank": (c_int32, [c_int64, POINTER(c_int32), POINTER(c_int32)]),
    "dpwa_samples": (c_int32, [c_int64, c_int32, c_int64, c_int32, POINTER(c_int32), POINTER(c_int32)]),
    "dpwa_status": (c_int32, [c_int64, POINTER(c_char_p)]),
    "dpwa_block_names": (c_int32, [POINTER(c_char_p)]),
    "dpwa_block_anchor": (c_int32, [POINTER(c_float), c_int32]),
    "dpwa_block_set_anchor": (c_int32, [POINTER(c_float), c_int32]),
    "dpwa_block_add": (c_int32, [POINTER(c_float), c_int32]),
    "dpwa_block_update": (c_int32, [POINTER(c_int32), c_float, POINTER(c_float), c_int32]),
    "dpwa_block_send": (c_int32, [c_int32, c_char_p, c_void_p, c_int32, POINTER(c_int32)]),
    "dpwa_block_is_outlier": (c_int32, [c_float, POINTER(c_int32)]),
    "dpwa_simulate": (c_int32, [POINTER(Simulation), POINTER(Point)]),
    "dpwa_log": (c_char_p, [POINTER(c_int32), POINTER(c_int32), POINTER(c_char_p)]),
}
