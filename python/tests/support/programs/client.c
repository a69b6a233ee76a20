/* Tests the C interface: two workers average in place, and invalid use returns errors. tests/python.sh runs it. */
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "dpwa.h"

#define EXPECT(condition) \
  do { if (!(condition)) { fprintf(stderr, "line %d: %s (%s)\n", __LINE__, #condition, dpwa_error()); exit(1); } } while (0)

static int32_t status;
#define AWAIT(call) do { while ((status = (call)) == DPWA_PENDING) {} EXPECT(status == DPWA_OK); } while (0)

static const int64_t shape[] = {2, 3}, strides[] = {3, 1};

static dpwa_tensor tensor(const char *name, const char *type, void *data) {
  return (dpwa_tensor){.kind = DPWA_PARAMETER, .name = name, .type = type, .shape = shape, .strides = strides, .rank = 2, .data = data};
}

/* A worker whose tensors the library cannot reach. */
typedef struct { dpwa_staging staging; dpwa_memory memory[2]; float (*values)[6], host[2][6]; int64_t worker, bytes; int fails; } device;

static void copy(dpwa_staging *staging) {
  device *own = (device *)staging;
  EXPECT(dpwa_update_send(own->worker, 0) == DPWA_STATE && dpwa_close(own->worker) == DPWA_STATE);
  for (const dpwa_range *r = staging->ranges; r < staging->ranges + staging->range_count; r++) {
    char *there = (char *)own->values[r->tensor] + r->start, *here = (char *)own->host[r->tensor] + r->start;
    if (staging->request == DPWA_STORE) memcpy(there, here, r->bytes);
    else memcpy(here, there, r->bytes);
    staging->tensors[r->tensor] = (dpwa_memory){own->host[r->tensor], own->bytes};
  }
  if (!own->fails) staging->answer = DPWA_DONE;
}

static void answer(dpwa_staging *staging) { staging->answer = DPWA_DONE; }

int main(int argc, char **argv) {
  EXPECT(argc == 3 && dpwa_abi() == DPWA_ABI);
  char config[500];
  snprintf(config, sizeof config, "method: dpwa\nconstant: {value: 0.25}\ndivergence_threshold: 0\nfetch_probability: 1\nworkers:\n"
    "  - {name: w1, host: 127.0.0.1, port: %s}\n  - {name: w2, host: 127.0.0.1, port: %s}\n", argv[1], argv[2]);

  float values[2][2][6] = {{{0}}};
  int64_t worker[2], count[6] = {0};
  device devices[2];
  for (int w = 0; w < 2; w++) {
    for (int i = 0; i < 6; i++) values[w][0][i] = values[w][1][i] = w == 0 ? 1 : 5;
    dpwa_tensor tensors[] = {tensor("a", "float32", values[w][0]), tensor("count", "int64", count), tensor("b", "float32", values[w][1])};
    devices[w] = (device){.staging = {.tensors = devices[w].memory, .copy = copy}, .values = values[w], .bytes = sizeof values[w][0]};
    dpwa_options options = {.name = w == 0 ? "w1" : "w2", .config = config};
    uint8_t uses[3];
    EXPECT(dpwa_open(&options, tensors, 3, uses, &worker[w]) == DPWA_ARGUMENT);
    options.staging = &devices[w].staging;
    EXPECT(dpwa_open(&options, tensors, 3, uses, &worker[w]) == DPWA_OK);
    devices[w].worker = worker[w];
    EXPECT(uses[0] == DPWA_EXCHANGED && uses[1] == DPWA_OWN && uses[2] == DPWA_EXCHANGED);
  }

  dpwa_result result;
  EXPECT(dpwa_weights_loaded(worker[0]) == DPWA_OK);
  AWAIT(dpwa_update_send(worker[1], 0.5));
  AWAIT(dpwa_update_send(worker[0], 0.5));
  AWAIT(dpwa_update_wait(worker[0], 0.5, &result));
  EXPECT(result.outcome == DPWA_AVERAGED && strcmp(result.peer, "w2") == 0 && result.factor == 0.25);
  for (int i = 0; i < 6; i++) EXPECT(values[0][0][i] == 2 && values[0][1][i] == 2 && values[1][0][i] == 5);

  /* The callback must succeed, and give memory of the right size. */
  devices[0].bytes = 8;
  EXPECT(dpwa_update_send(worker[0], 0) == DPWA_ARGUMENT && strstr(dpwa_error(), "'a' had 24 bytes"));
  devices[0].fails = 1;
  EXPECT(dpwa_update_send(worker[0], 0) == DPWA_STATE && strstr(dpwa_error(), "callback failed"));

  /* Invalid use. */
  const char *text;
  EXPECT(dpwa_update_wait(worker[0], 0, NULL) == DPWA_ARGUMENT);
  EXPECT(dpwa_open(NULL, NULL, 0, NULL, NULL) == DPWA_ARGUMENT);
  EXPECT(dpwa_status(worker[0], NULL) == DPWA_ARGUMENT);
  EXPECT(dpwa_status(worker[0], &text) == DPWA_OK && strstr(text, "\"name\":\"w1\""));
  EXPECT(dpwa_load(worker[0], "x") == DPWA_ARGUMENT);
  EXPECT(dpwa_close(worker[0]) == DPWA_OK && dpwa_close(worker[0]) == DPWA_STATE);
  EXPECT(dpwa_update_send(worker[0], 0) == DPWA_STATE && strcmp(dpwa_error(), "The worker is closed.") == 0);
  EXPECT(dpwa_close(12345) == DPWA_STATE && dpwa_close(worker[1]) == DPWA_OK);

  /* A worker without peers, whose tensor is in host memory, reads its plan in order, reads a discarded batch again, and saves. */
  int64_t single, merge, positions[4];
  int32_t is_due, steps = 0;
  const char *path;
  uint8_t use;
  dpwa_tensor only = tensor("a", "float32", values[0][0]);
  snprintf(config, sizeof config, "workers:\n  - {name: w1, host: 127.0.0.1, port: %s}\n", argv[1]);
  dpwa_memory memory = {values[0][0], sizeof values[0][0]};
  dpwa_staging staging = {.tensors = &memory, .copy = answer};
  dpwa_options alone = {.staging = &staging, .name = "w1", .config = config};
  dpwa_plan plan = {.data = DPWA_DIVIDED, .unit = DPWA_EPOCHS, .samples = 10, .length = 1, .seed = 7};
  dpwa_batch batch;
  dpwa_position position;
  dpwa_step_state step = {0};
  EXPECT(dpwa_open(&alone, &only, 1, &use, &single) == DPWA_OK);
  EXPECT(dpwa_draw(single, positions, 4, &batch) == DPWA_STATE && dpwa_begin_plan(single, &plan) == DPWA_ARGUMENT);
  plan.batch = 4;
  EXPECT(dpwa_begin_plan(single, &plan) == DPWA_OK);
  for (;;) {
    AWAIT(dpwa_step(single, &step));
    if (!step.continues) break;
    EXPECT(dpwa_draw(single, positions, 4, &batch) == DPWA_OK && dpwa_discard(single, 0, 0) == DPWA_OK);
    EXPECT(dpwa_draw(single, positions, 4, &batch) == DPWA_OK);
    EXPECT(positions[0] == 4 * steps && batch.count == (steps < 2 ? 4 : 2) && batch.seed == 7);
    step.consumed = 1;
    steps++;
  }
  EXPECT(dpwa_progress(single, &position) == DPWA_OK && steps == 3 && position.steps == 3 && position.progress == 1);
  EXPECT(position.samples == 10 && position.epoch == 1 && position.loss_steps == 3);
  EXPECT(dpwa_save(single, &text) == DPWA_OK && strlen(text) > 0);
  AWAIT(dpwa_final_merge(single, -1, 0, &merge));
  EXPECT(dpwa_begin_save(merge, "model") == DPWA_OK);
  EXPECT(dpwa_await_saver(merge, &is_due) == DPWA_OK && is_due);
  EXPECT(dpwa_confirm_save(merge, "model", NULL, &path) == DPWA_OK && strcmp(path, "model") == 0 && dpwa_close(single) == DPWA_OK);
  EXPECT(dpwa_merge_result(merge, &path) == DPWA_OK && strstr(path, "\"outcome\":\"completed\""));
  dpwa_free_merge(merge);
  EXPECT(dpwa_merge_result(merge, &path) == DPWA_STATE);

  int32_t level = 0, messages = 0;
  for (; (text = dpwa_log()); messages++) level = atoi(text);
  EXPECT(messages >= 4 && level >= 10);
  puts("C: ok");
  return 0;
}
