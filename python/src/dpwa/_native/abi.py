"""The engine's C interface. Generated from dpwa.h by generate_abi.py; do not edit."""

from ctypes import (
    CFUNCTYPE,
    POINTER,
    Structure,
    c_char_p,
    c_double,
    c_float,
    c_int32,
    c_int64,
    c_uint8,
    c_uint32,
    c_void_p,
)
from typing import Any

Callback = CFUNCTYPE(None, c_void_p)

ABI = 30
BUFFERS = 16
SLOPE_LAG = 8
SCHEDULE_SAMPLES = 500
OK = 0
PENDING = 1
CONFIGURATION = 2
ADDRESS = 3
ARGUMENT = 4
STATE = 5
INTERNAL = 6
PARAMETER = 1
STATISTIC = 2
FOREIGN = 3
BUFFER = 4
MOVING_AVERAGE = 5
OWN = 0
EXCHANGED = 1
FROZEN = 2
OWN_BUFFER = 3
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
UNSCALED = 0
SGD = 1
ADAM = 2
ADAPTIVE = 3
FULL_SCALING = 0
LIMITED_SCALING = 1
MANUAL_SCALING = 2
FROZEN_WEIGHTS = 0
LEARNING_RATE = 1
SETTING = 2
BATCH = 3
WEIGHT_DECAY = 4
NO_MODEL = 0
WHOLE_MODEL = 1
STALE_AVERAGES = 2
SCHEDULES = 0
HISTORY = 1
CREATE = 0
TRAIN = 1
EVALUATE = 2


class Tensor(Structure):
    _fields_ = [
        ("kind", c_int32),
        ("name", c_char_p),
        ("type", c_char_p),
        ("shape", POINTER(c_int64)),
        ("strides", POINTER(c_int64)),
        ("rank", c_int32),
        ("is_frozen", c_int32),
        ("data", c_void_p),
        ("problem", c_char_p),
        ("has_optimizer", c_int32),
    ]


class Call(Structure):
    _fields_ = [
        ("event", c_int32),
        ("index", c_int32),
        ("length", c_int32),
        ("workers", c_int32),
        ("rank", c_int32),
        ("steps", c_int32),
        ("bytes", c_int32),
        ("budget", c_double),
        ("seed", c_int64),
        ("tensor", c_char_p),
        ("peer", c_char_p),
        ("data", c_void_p),
    ]


class Method(Structure):
    _fields_ = [
        ("visit_interval", c_int32),
        ("requires_common_model", c_int32),
        ("answer", c_int32),
        ("name", c_char_p),
        ("call", Callback),
        ("instance", c_int64),
        ("current", Call),
    ]


class Memory(Structure):
    _fields_ = [
        ("data", c_void_p),
        ("bytes", c_int64),
    ]


class Update(Structure):
    _fields_ = [
        ("index", c_int32),
        ("scale", c_float),
        ("offset", c_float),
    ]


class Range(Structure):
    _fields_ = [
        ("tensor", c_int64),
        ("start", c_int64),
        ("bytes", c_int64),
        ("action", c_int64),
        ("buffer", c_int64),
        ("offset", c_int64),
    ]


class Staging(Structure):
    _fields_ = [
        ("tensors", POINTER(Memory)),
        ("copy", Callback),
        ("ranges", POINTER(Range)),
        ("range_count", c_int32),
        ("request", c_int32),
        ("answer", c_int32),
        ("wants_buffers", c_int32),
        ("buffer_bytes", c_int64),
        ("buffers", POINTER(c_void_p)),
        ("ticket", c_int64),
    ]


class Options(Structure):
    _fields_ = [
        ("include_frozen", c_int32),
        ("name", c_char_p),
        ("config", c_char_p),
        ("include", c_char_p),
        ("exclude", c_char_p),
        ("environment", POINTER(c_char_p)),
        ("starts_from_first", c_int32),
        ("ranks", c_int32),
        ("method", c_char_p),
        ("custom_method", POINTER(Method)),
        ("staging", POINTER(Staging)),
    ]


class Result(Structure):
    _fields_ = [
        ("outcome", c_int32),
        ("model_was_replaced", c_int32),
        ("factor", c_double),
        ("bytes", c_int64),
        ("peer", c_char_p),
        ("reason", c_char_p),
    ]


class Plan(Structure):
    _fields_ = [
        ("data", c_int32),
        ("unit", c_int32),
        ("shards", c_int32),
        ("batch", c_int32),
        ("prefetch", c_int32),
        ("samples", c_int64),
        ("batched_items", c_int64),
        ("length", c_double),
        ("steps_done", c_double),
        ("workers_per_step", c_double),
        ("seed", c_int64),
        ("accumulation", c_int32),
        ("recipe_accumulation", c_int32),
        ("own_data_size", c_int64),
        ("steps_with_repeats", c_int64),
        ("program_steps", c_int64),
        ("has_reward", c_int32),
    ]


class Metric(Structure):
    _fields_ = [
        ("name", c_char_p),
        ("value", c_double),
    ]


class Scale(Structure):
    _fields_ = [
        ("learning_rate", c_double),
        ("weight_decay", c_double),
        ("workers", c_double),
        ("beta1_phase", c_double),
        ("beta2_power", c_double),
        ("boost", c_double),
        ("needs_slope", c_uint8),
    ]


class Slope(Structure):
    _fields_ = [
        ("is_measured", c_int32),
        ("has_schedule_risen", c_int32),
        ("value", c_double),
    ]


class Position(Structure):
    _fields_ = [
        ("rank", c_int32),
        ("world_size", c_int32),
        ("clock", c_double),
        ("progress", c_double),
        ("steps", c_int64),
        ("step", c_double),
        ("epoch", c_double),
        ("samples", c_int64),
        ("tokens", c_int64),
        ("loss_steps", c_int64),
        ("loss_sum", c_double),
        ("is_ending", c_int32),
    ]


class StepState(Structure):
    _fields_ = [
        ("consumed", c_int32),
        ("counted", c_int32),
        ("continues", c_int32),
        ("is_main", c_int32),
        ("has_messages", c_int32),
        ("has_schedules", c_int32),
        ("loss", c_double),
        ("tokens", c_int64),
        ("relative_size", c_double),
        ("optimizer", c_int32),
        ("scaling_mode", c_int32),
        ("slope", Slope),
        ("scale", Scale),
        ("position", Position),
        ("has_tracker", c_int32),
        ("stands_in", c_int32),
    ]


class Batch(Structure):
    _fields_ = [
        ("count", c_int32),
        ("seed", c_int64),
        ("first_batch", c_int32),
        ("fresh", c_int32),
        ("shard", c_int32),
        ("shards", c_int32),
        ("shard_length", c_int64),
        ("first_unread", c_int64),
    ]


class Hashes(Structure):
    _fields_ = [
        ("first_batches", c_uint32),
        ("order", c_uint32),
        ("content_parts", c_uint32),
        ("content", c_uint32),
        ("frozen_parts", c_uint32),
        ("frozen", c_uint32),
    ]


class Fingerprint(Structure):
    _fields_ = [
        ("kind", c_int32),
        ("count", c_int32),
        ("name", c_char_p),
        ("values", POINTER(c_float)),
        ("quantization_error", c_float),
    ]


class Field(Structure):
    _fields_ = [
        ("is_numeric", c_int32),
        ("samples", c_int32),
        ("name", c_char_p),
        ("lengths", POINTER(c_int32)),
        ("elements", POINTER(c_float)),
    ]


class Checkpoint(Structure):
    _fields_ = [
        ("name", c_char_p),
        ("state", c_char_p),
        ("steps", c_int64),
        ("written_at", c_double),
    ]


class Outage(Structure):
    _fields_ = [
        ("rank", c_int32),
        ("is_pause", c_int32),
        ("start", c_double),
        ("end", c_double),
    ]


class Point(Structure):
    _fields_ = [
        ("time", c_double),
        ("steps", c_int64),
        ("loss", c_double),
        ("evaluation", c_double),
        ("consensus_distance", c_double),
        ("bytes_sent", c_int64),
    ]


class Simulation(Structure):
    _fields_ = [
        ("workers", c_int32),
        ("points", c_int32),
        ("seed", c_int32),
        ("gpu", c_int32),
        ("duration", c_double),
        ("step_time", c_double),
        ("bytes_per_second", c_double),
        ("latency", c_double),
        ("message_loss", c_double),
        ("speeds", POINTER(c_double)),
        ("outages", POINTER(Outage)),
        ("speed_count", c_int32),
        ("outage_count", c_int32),
        ("config", c_char_p),
        ("method", c_char_p),
        ("custom_method", POINTER(Method)),
        ("call", Callback),
        ("task", c_int32),
        ("rank", c_int32),
        ("world_size", c_int32),
        ("answer", c_int32),
        ("progress", c_double),
        ("value", c_double),
        ("tensors", POINTER(Tensor)),
        ("memory", POINTER(Memory)),
        ("count", c_int32),
        ("optimizer", c_int32),
        ("ddp_ranks", c_int32),
        ("own_data_size", c_int64),
        ("slope", Slope),
        ("scale", Scale),
    ]


#: the result and the parameters of each function
FUNCTIONS: Any = {
    "dpwa_abi": (c_int32, []),
    "dpwa_error": (c_char_p, []),
    "dpwa_sockets": (c_int32, [POINTER(POINTER(c_uint8)), POINTER(c_int32)]),
    "dpwa_worker_info": (
        c_int32,
        [
            POINTER(Options),
            POINTER(c_int32),
            POINTER(c_int32),
            POINTER(c_int32),
        ],
    ),
    "dpwa_environment_options": (c_int32, [POINTER(Options), POINTER(c_char_p)]),
    "dpwa_take_rank": (
        c_int32,
        [
            POINTER(Options),
            c_char_p,
            c_int32,
            c_char_p,
            c_char_p,
            c_double,
            POINTER(c_char_p),
            POINTER(c_char_p),
        ],
    ),
    "dpwa_release_rank": (c_int32, []),
    "dpwa_load_weights": (
        c_int32,
        [
            c_char_p,
            POINTER(Tensor),
            c_int32,
            c_int32,
            c_int32,
            POINTER(Memory),
        ],
    ),
    "dpwa_open": (
        c_int32,
        [
            POINTER(Options),
            POINTER(Tensor),
            c_int32,
            POINTER(c_uint8),
            POINTER(c_int64),
        ],
    ),
    "dpwa_accepts": (c_int32, [c_int64, c_char_p, POINTER(c_int32)]),
    "dpwa_arrived": (c_int32, [c_int64, c_int64]),
    "dpwa_close": (c_int32, [c_int64]),
    "dpwa_update_send": (c_int32, [c_int64, c_double]),
    "dpwa_update_wait": (c_int32, [c_int64, c_double, POINTER(Result)]),
    "dpwa_weights_loaded": (c_int32, [c_int64]),
    "dpwa_restore_if_not_finite": (c_int32, [c_int64]),
    "dpwa_undo_changes": (c_int32, [c_int64, POINTER(c_int32)]),
    "dpwa_begin_plan": (c_int32, [c_int64, POINTER(Plan)]),
    "dpwa_step": (c_int32, [c_int64, POINTER(StepState)]),
    "dpwa_describe_data": (c_int32, [c_int64, POINTER(Hashes)]),
    "dpwa_set_evaluating": (c_int32, [c_int64, c_int32]),
    "dpwa_report_evaluation": (c_int32, [c_int64, c_int64, POINTER(Metric), c_int32]),
    "dpwa_schedule_pace": (
        c_int32,
        [
            c_int32,
            c_double,
            c_double,
            c_double,
            c_double,
            c_int32,
            POINTER(c_int32),
            POINTER(c_double),
        ],
    ),
    "dpwa_schedule_end": (c_int32, [c_double, POINTER(c_double), c_int32, POINTER(c_double)]),
    "dpwa_scale_betas": (c_int32, [POINTER(Scale), POINTER(c_double)]),
    "dpwa_set_fingerprints": (c_int32, [c_int64, POINTER(Fingerprint), c_int32]),
    "dpwa_set_samples": (c_int32, [c_int64, POINTER(Field), c_int32]),
    "dpwa_find_run": (c_int32, [c_int64, POINTER(c_int32)]),
    "dpwa_enter": (c_int32, [c_int64, POINTER(c_int32)]),
    "dpwa_publish_state": (c_int32, [c_int64, c_int32, c_char_p]),
    "dpwa_take_state": (c_int32, [c_int64, c_int32, POINTER(c_char_p)]),
    "dpwa_publish_main_state": (c_int32, [c_int64, c_double, c_char_p]),
    "dpwa_read_main_state": (c_int32, [c_int64, POINTER(c_char_p)]),
    "dpwa_progress": (c_int32, [c_int64, POINTER(Position)]),
    "dpwa_draw": (c_int32, [c_int64, POINTER(c_int64), c_int32, POINTER(Batch)]),
    "dpwa_shard_ended": (c_int32, [c_int64, c_int64]),
    "dpwa_shuffle": (c_int32, [c_int64, c_int64, POINTER(c_int64), c_int32]),
    "dpwa_discard": (c_int32, [c_int64, c_int32, c_int32]),
    "dpwa_skip": (c_int32, [c_int64, c_int32, c_int32]),
    "dpwa_next_batch": (c_int32, [c_int64, POINTER(c_int64), POINTER(c_int32)]),
    "dpwa_stop": (c_int32, [c_int64, c_char_p]),
    "dpwa_suspend": (c_int32, [c_int64, c_char_p]),
    "dpwa_final_merge": (c_int32, [c_int64, c_double, c_int32, POINTER(c_int64)]),
    "dpwa_merge_result": (c_int32, [c_int64, POINTER(c_char_p)]),
    "dpwa_begin_save": (c_int32, [c_int64, c_char_p]),
    "dpwa_await_saver": (c_int32, [c_int64, POINTER(c_int32)]),
    "dpwa_take_final_model": (c_int32, [c_int64]),
    "dpwa_stand_by": (c_int32, [c_int64, POINTER(c_int32)]),
    "dpwa_release_standbys": (c_int32, [c_int64, c_int32]),
    "dpwa_keep_final_model": (c_int32, [c_int64]),
    "dpwa_linger": (c_int32, [c_int64]),
    "dpwa_temporary_path": (c_int32, [c_int64, c_char_p, POINTER(c_char_p)]),
    "dpwa_confirm_save": (c_int32, [c_int64, c_char_p, c_char_p, POINTER(c_char_p)]),
    "dpwa_fail_save": (c_int32, [c_int64]),
    "dpwa_free_merge": (None, [c_int64]),
    "dpwa_save": (c_int32, [c_int64, POINTER(c_char_p)]),
    "dpwa_load": (c_int32, [c_int64, c_char_p]),
    "dpwa_compare_checkpoints": (c_int32, [c_int64, POINTER(Checkpoint), POINTER(Checkpoint)]),
    "dpwa_status": (c_int32, [c_int64, POINTER(c_char_p)]),
    "dpwa_block_names": (c_int32, [POINTER(c_char_p)]),
    "dpwa_block_anchor": (c_int32, [POINTER(c_float), c_int32]),
    "dpwa_block_set_anchor": (c_int32, [POINTER(c_float), c_int32]),
    "dpwa_block_add": (c_int32, [POINTER(c_float), c_int32]),
    "dpwa_block_update": (c_int32, [POINTER(c_int32), c_float, POINTER(c_float), c_int32]),
    "dpwa_block_send": (c_int32, [c_int32, c_char_p, c_void_p, c_int32, POINTER(c_int32)]),
    "dpwa_block_is_outlier": (c_int32, [c_float, POINTER(c_int32)]),
    "dpwa_simulate": (c_int32, [POINTER(Simulation), POINTER(Point)]),
    "dpwa_log": (c_char_p, []),
}
