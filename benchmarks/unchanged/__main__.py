"""Runs programs that know nothing of Dpwa on two unequal workers, once under torchrun and once under dpwa run.

    python benchmarks/unchanged --text FILE

Each trains a tiny Llama for one epoch, with AdamW, a cosine schedule and bfloat16. It needs dpwa, trl and lightning.
It exits with 1 unless, under Dpwa, all samples are read, the learning rate has decayed, and the saved model is the saver's.
"""
import argparse
import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import torch
from tokenizers import Tokenizer, models
from transformers import AutoModelForCausalLM, LlamaConfig, LlamaForCausalLM, PreTrainedTokenizerFast

SAMPLES, LENGTH, BATCH, RATE, HERE = 3200, 32, 8, 0.003, Path(__file__).resolve().parent
LAUNCHERS = {"DDP": [sys.executable, "-m", "torch.distributed.run", "--standalone", "--nproc-per-node", "2", "--no-python"],
             "Dpwa": [sys.executable, "-m", "dpwa", "run", "--workers", "2", "--no-stagger", "--"]}

parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
parser.add_argument("--text", type=Path, required=True, help="an ASCII text to train on, such as Tiny Shakespeare")
parser.add_argument("--only", default="", help="run only the programs whose name contains this")
options = parser.parse_args()
folder = Path(tempfile.mkdtemp(prefix="dpwa-unchanged-"))
model, data = folder / "model", folder / "train.json"


def create_model_and_data():
    """Returns the tokens of a validation set."""
    characters = Tokenizer(models.BPE({chr(code): code for code in range(128)}, merges=[]))
    PreTrainedTokenizerFast(tokenizer_object=characters, eos_token="\x03", pad_token="\x01",
                            model_input_names=["input_ids", "attention_mask"]).save_pretrained(model)
    torch.manual_seed(0)
    LlamaForCausalLM(LlamaConfig(vocab_size=128, hidden_size=48, intermediate_size=96, num_hidden_layers=2, num_attention_heads=4,
                                 eos_token_id=3, pad_token_id=1, bos_token_id=2)).save_pretrained(model)
    text = options.text.read_text("ascii")
    texts = [f"{number:04}{text[number * LENGTH:]}"[:LENGTH] for number in range(SAMPLES + 500)]
    data.write_text("".join(json.dumps({"text": one}) + "\n" for one in texts[:SAMPLES]))
    return torch.tensor([list(one.encode()) for one in texts[SAMPLES:]])


def programs():
    trainer = f"""--model_name_or_path {model} --output_dir out --use_cpu true --bf16 true --report_to none --logging_steps 50
                  --per_device_train_batch_size {BATCH} --learning_rate {RATE} --lr_scheduler_type cosine --warmup_steps 20""".split()
    (folder / "sft.yaml").write_text(f"datasets: [{{path: json, data_files: {data}}}]\nnum_train_epochs: 1\n")
    yield "trl sft", ["trl", "sft", "--config", folder / "sft.yaml", *trainer]
    yield "Lightning", [sys.executable, HERE / "lightning_ddp.py", model, data, BATCH, RATE]


def run(name, launcher, command, validation):
    """Prints a row of the table, and returns whether the run is right."""
    place = folder / f"{name} {launcher}".replace(" ", "_")
    place.mkdir()
    variables = {"PYTHONPATH": os.pathsep.join([str(HERE), os.environ.get("PYTHONPATH", "")]), "HF_HOME": str(folder / "cache"),
                 "HF_HUB_OFFLINE": "1", "OMP_NUM_THREADS": "1", "XDG_DATA_HOME": str(folder / "state"), "DPWA_DDP_RANKS": "2"}
    if launcher == "DDP" and command[0] == "trl":  # that command is a launcher itself, so torchrun gets the script that it starts
        command = [sys.executable, "-m", "trl.scripts.sft", *command[2:]]
    with open(place / "output", "w") as output:
        if subprocess.run(map(str, LAUNCHERS[launcher] + command), cwd=place, env={**os.environ, **variables}, stdout=output,
                          stderr=output).returncode:
            sys.exit(f"{name} has failed. See {output.name}.")

    workers = [json.loads((place / f"observed-{rank}.json").read_text()) for rank in (0, 1)]
    read, rates = [number for worker in workers for number in worker["samples"]], [worker["rates"] for worker in workers]
    saved = AutoModelForCausalLM.from_pretrained(place / "out")
    is_saved = torch.equal(saved.get_input_embeddings().weight, torch.load(place / "embeddings-0.pt"))
    peak, last = max(map(max, rates)) / RATE, max(one[-1] for one in rates) / RATE
    with torch.no_grad():
        loss = saved(validation, labels=validation).loss
    print(f"| {name} | {launcher} | {len(rates[0])} + {len(rates[1])} | {SAMPLES - len(set(read))} | {len(read) / len(set(read)) - 1:.1%} "
          f"| {peak:.2f} | {last:.3f} | {'yes' if is_saved else 'no'} | {loss:.3f} |", flush=True)
    return len(set(read)) == SAMPLES and peak > 0.99 and last < 0.01 and is_saved


held_out = create_model_and_data()
print(f"The logs are in {folder}. Learning rates are those of the schedule, as a multiple of its peak.\n")
print("| Program | Launcher | Steps | Unread | Read twice | Peak rate | Last rate | Saved model is rank 0's | Loss |")
print("|---|---|--:|--:|--:|--:|--:|---|--:|")
results = [run(name, launcher, command, held_out) for name, command in programs() if options.only in name for launcher in LAUNCHERS]
sys.exit(not all(results))
